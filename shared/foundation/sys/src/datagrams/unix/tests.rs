//! Tests with real sockets on loopback, each with both kinds of calls.

use std::{
    io::ErrorKind,
    net::{SocketAddr, UdpSocket},
    os::fd::AsFd,
    time::Duration,
};

use super::*;

const DEADLINE: Duration = Duration::from_secs(10);

macro_rules! with_both_calls {
    ($($name:ident,)*) => {
        #[cfg(target_os = "linux")]
        mod linux {
            $(#[test] fn $name() { super::$name(super::Calls::Linux) })*
        }
        mod portable {
            $(#[test] fn $name() { super::$name(super::Calls::Portable) })*
        }
    };
}

with_both_calls! {
    each_gets_its_own_answer_and_an_empty_one_is_not_sent,
    more_than_a_batch_comes_in_order_and_what_is_too_long_is_cut,
    unsendable_datagram_does_not_block_others,
    joined_answers_arrive_as_datagrams,
    from_a_wildcard_each_is_answered_from_the_address_it_asked,
    a_socket_that_is_shut_down_ends_the_wait,
}

fn server(address: &str) -> (UdpSocket, SocketAddr) {
    let socket = UdpSocket::bind(address).expect("a free port");
    let address = socket.local_addr().expect("an address");
    (socket, address)
}

/// A client that receives only from the address that it sends to.
fn client(of: SocketAddr) -> UdpSocket {
    let any: SocketAddr = if of.is_ipv4() { "127.0.0.1:0" } else { "[::1]:0" }.parse().expect("an address");
    let socket = UdpSocket::bind(any).expect("a free port");
    socket.connect(of).expect("a route to loopback");
    socket.set_read_timeout(Some(DEADLINE)).expect("a time-out");
    socket
}

fn heard(client: &UdpSocket) -> Vec<u8> {
    let mut buffer = [0; 64];
    let length = client.recv(&mut buffer).expect("an answer in time");
    buffer[..length].to_vec()
}

/// On loopback, a datagram is available as soon as the sending call returns.
fn receive(batch: &mut Batch, socket: &UdpSocket) -> usize {
    batch.receive(socket, Waits::Yes).expect("datagrams")
}

fn each_gets_its_own_answer_and_an_empty_one_is_not_sent(calls: Calls) {
    for address in ["127.0.0.1:0", "[::1]:0"] {
        let (socket, address) = server(address);
        let clients: Vec<UdpSocket> = (0..3).map(|_| client(address)).collect();
        let mut batch = Batch::with_calls(calls, 16, 16);
        for (number, client) in clients.iter().enumerate() {
            client.send(format!("question {number}").as_bytes()).expect("sent");
        }
        assert_eq!(receive(&mut batch, &socket), 3);
        for (exchange, client) in batch.exchanges().zip(&clients) {
            assert_eq!(exchange.peer.address(), client.local_addr().ok());
            if !exchange.question.ends_with(b"1") {
                exchange.answer.extend_from_slice(exchange.question);
            }
        }
        batch.send(&socket).expect("sent");
        assert_eq!(batch.receive(&socket, Waits::No).expect_err("nothing more").kind(), ErrorKind::WouldBlock);
        assert_eq!((heard(&clients[0]), heard(&clients[2])), (b"question 0".to_vec(), b"question 2".to_vec()));
        clients[1].set_nonblocking(true).expect("set");
        assert_eq!(clients[1].recv(&mut [0; 16]).expect_err("no answer").kind(), ErrorKind::WouldBlock);
    }
}

fn more_than_a_batch_comes_in_order_and_what_is_too_long_is_cut(calls: Calls) {
    let (socket, address) = server("127.0.0.1:0");
    let client = client(address);
    for number in 0..BATCH + 3 {
        client.send(&[u8::try_from(number).expect("small"); 6]).expect("sent");
    }
    let mut batch = Batch::with_calls(calls, 4, 16);
    assert_eq!(receive(&mut batch, &socket), BATCH);
    assert!(batch.exchanges().zip(0..).all(|(exchange, number)| exchange.question == [number; 4]));
    assert_eq!(receive(&mut batch, &socket), 3);
    let rest: Vec<u8> = batch.exchanges().map(|exchange| exchange.question[0]).collect();
    assert!(rest.into_iter().map(usize::from).eq(BATCH..BATCH + 3));
}

fn unsendable_datagram_does_not_block_others(calls: Calls) {
    let (socket, address) = server("127.0.0.1:0");
    let client = client(address);
    for _ in 0..3 {
        client.send(b"?").expect("sent");
    }
    let mut batch = Batch::with_calls(calls, 16, 16);
    assert_eq!(receive(&mut batch, &socket), 3);
    for (exchange, length) in batch.exchanges().zip([1, 70_000, 2]) {
        exchange.answer.resize(length, b'!');
    }
    let error = batch.send(&socket).expect_err("more than a datagram holds");
    assert_eq!(error.raw_os_error(), Some(libc::EMSGSIZE));
    batch.send(&socket).expect("the rest");
    assert_eq!((heard(&client), heard(&client)), (b"!".to_vec(), b"!!".to_vec()));
}

fn joined_answers_arrive_as_datagrams(calls: Calls) {
    for address in ["127.0.0.1:0", "[::1]:0"] {
        let (socket, address) = server(address);
        enable_packet_info(socket.as_fd(), address.is_ipv6()).expect("an option of every such socket");
        let clients = [client(address), client(address)];
        let lengths = [5, 5, 9, 5, 9, 0, 5, 1300, 1300];
        for _ in lengths {
            for client in &clients {
                client.send(b"?").expect("sent");
            }
        }
        let mut batch = Batch::with_calls(calls, 16, 16);
        assert_eq!(receive(&mut batch, &socket), 2 * lengths.len());
        for (number, exchange) in batch.exchanges().enumerate() {
            exchange.answer.resize(lengths[number / 2], b'a' + u8::try_from(number).expect("small"));
        }
        batch.send(&socket).expect("sent");
        for (first, client) in clients.iter().enumerate() {
            let mut heard: Vec<(usize, u8)> = Vec::new();
            for _ in lengths.iter().filter(|length| **length > 0) {
                let mut buffer = [0; 2048];
                let length = client.recv(&mut buffer).expect("an answer in time");
                assert!(buffer[..length].iter().all(|byte| *byte == buffer[0]), "answers are not mixed");
                heard.push((length, buffer[0]));
            }
            let sent = lengths.iter().enumerate().filter(|(_, length)| **length > 0);
            let mut sent: Vec<(usize, u8)> =
                sent.map(|(place, length)| (*length, b'a' + u8::try_from(2 * place + first).expect("small"))).collect();
            heard.sort_unstable();
            sent.sort_unstable();
            assert_eq!(heard, sent);
        }
    }
}

fn from_a_wildcard_each_is_answered_from_the_address_it_asked(calls: Calls) {
    for (wildcard, asked) in [("0.0.0.0:0", ["127.0.0.1", "127.0.0.2"]), ("[::]:0", ["::1", "127.0.0.3"])] {
        let (socket, address) = server(wildcard);
        enable_packet_info(socket.as_fd(), address.is_ipv6()).expect("an option of every such socket");
        let asked = asked.map(|ip| SocketAddr::new(ip.parse().expect("an address"), address.port()));
        let clients = asked.map(client);
        for client in &clients {
            client.send(b"?").expect("sent");
        }
        let mut batch = Batch::with_calls(calls, 16, 16);
        assert_eq!(receive(&mut batch, &socket), 2);
        batch.exchanges().for_each(|exchange| exchange.answer.push(b'!'));
        batch.send(&socket).expect("sent");
        let peers: Vec<Peer> = batch.exchanges().map(|exchange| exchange.peer.clone()).collect();
        for (client, peer) in clients.iter().zip(&peers) {
            assert_eq!(heard(client), b"!");
            send(&socket, &mut b"later".to_vec(), peer).expect("sent");
            assert_eq!(heard(client), b"later");
        }
    }
}

fn a_socket_that_is_shut_down_ends_the_wait(calls: Calls) {
    let (socket, _) = server("127.0.0.1:0");
    let (began, waits) = std::sync::mpsc::channel();
    std::thread::scope(|scope| {
        let waiting = scope.spawn(|| {
            let mut batch = Batch::with_calls(calls, 16, 16);
            began.send(()).expect("heard");
            let count = receive(&mut batch, &socket);
            batch.exchanges().map(|exchange| exchange.question.len()).collect::<Vec<_>>() == vec![0; count]
        });
        waits.recv_timeout(DEADLINE).expect("it began");
        // SAFETY: the descriptor is open.
        unsafe { libc::shutdown(socket.as_raw_fd(), libc::SHUT_RD) };
        assert!(waiting.join().expect("no panic"), "more than nothing was received");
    });
}

/// Lets one system call of this thread fail from now on (seccomp(2)).
#[cfg(target_os = "linux")]
fn refuse(call: libc::c_long, error: libc::c_int) {
    let step =
        |code: u32, skipped_otherwise, k| libc::sock_filter { code: code as u16, jt: 0, jf: skipped_otherwise, k };
    let mut steps = [
        step(libc::BPF_LD | libc::BPF_W | libc::BPF_ABS, 0, 0),
        step(libc::BPF_JMP | libc::BPF_JEQ, 1, call as u32),
        step(libc::BPF_RET, 0, libc::SECCOMP_RET_ERRNO | error as u32),
        step(libc::BPF_RET, 0, libc::SECCOMP_RET_ALLOW),
    ];
    let program = libc::sock_fprog { len: steps.len() as u16, filter: steps.as_mut_ptr() };
    let [no, yes]: [libc::c_ulong; 2] = [0, 1];
    // SAFETY: the program has its true length, and the kernel copies it.
    unsafe {
        assert_eq!(libc::prctl(libc::PR_SET_NO_NEW_PRIVS, yes, no, no, no), 0);
        assert_eq!(
            libc::prctl(libc::PR_SET_SECCOMP, libc::SECCOMP_MODE_FILTER as libc::c_ulong, &raw const program),
            0
        );
    }
}

#[cfg(target_os = "linux")]
#[test]
fn a_system_without_a_fast_path_gets_the_slow_one() {
    for (call, error, missing) in [
        (libc::SYS_recvmmsg, libc::EINVAL, "recvmmsg"),
        (libc::SYS_sendmmsg, libc::ENOSYS, "sendmmsg"),
        (libc::SYS_getsockopt, libc::ENOPROTOOPT, "UDP_SEGMENT"),
    ] {
        let on_that_system = std::thread::spawn(move || {
            let (socket, address) = server("127.0.0.1:0");
            let client = client(address);
            refuse(call, error);
            client.send(b"one").unwrap();
            client.send(b"two").unwrap();

            let mut batch = Batch::new(64, 64);
            assert_eq!(receive(&mut batch, &socket), 2);
            batch.exchanges().for_each(|exchange| exchange.answer.extend(exchange.question));
            assert!(missing != "UDP_SEGMENT" || batch.leaders()[..2] == [0, 1], "answers are joined");
            batch.send(&socket).unwrap();
            assert_eq!([heard(&client), heard(&client)], [b"one", b"two"]);
            assert_eq!([batch.take_fallback(), batch.take_fallback()], [Some(missing), None]);
        });
        on_that_system.join().unwrap();
    }
}

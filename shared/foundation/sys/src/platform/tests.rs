//! Both forms give the same results, except where the portable one says otherwise.

use std::{
    fs::File,
    io::{ErrorKind, Read},
    net::{Ipv4Addr, TcpListener, TcpStream},
    os::fd::AsFd,
    time::Duration,
};

use rustix::{
    fs::{OFlags, fcntl_getfl},
    io::{FdFlags, fcntl_getfd},
    net::{AddressFamily, sockopt},
};

use super::{linux, portable};

#[test]
fn a_new_socket_neither_blocks_nor_is_inherited() {
    for tcp_socket in [linux::tcp_socket, portable::tcp_socket] {
        let socket = tcp_socket(AddressFamily::INET).unwrap();
        assert!(fcntl_getfl(&socket).unwrap().contains(OFlags::NONBLOCK));
        assert_eq!(fcntl_getfd(&socket), Ok(FdFlags::CLOEXEC));
    }
}

#[test]
fn the_user_timeout_is_set() {
    for set_user_timeout in [linux::set_user_timeout, portable::set_user_timeout] {
        let socket = linux::tcp_socket(AddressFamily::INET).unwrap();
        set_user_timeout(socket.as_fd(), Duration::from_millis(1500)).unwrap();
        assert_eq!(sockopt::tcp_user_timeout(&socket), Ok(1500));
    }
}

#[test]
fn a_connection_has_no_silence_and_can_be_aborted() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    for (abort, expected) in [linux::abort, portable::abort].into_iter().zip([Err(ErrorKind::ConnectionReset), Ok(0)]) {
        let stream = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        let (mut peer, _) = listener.accept().unwrap();
        portable::bound_retransmissions(stream.as_fd()).unwrap();
        portable::unbound_retransmissions(stream.as_fd()).unwrap();
        assert_eq!([linux::silence(stream.as_fd()), portable::silence(stream.as_fd())], [None, None]);

        abort(stream.as_fd()).unwrap();
        assert_eq!(peer.read(&mut [0]).map_err(|error| error.kind()), expected);
    }
}

#[test]
fn only_a_listener_listens() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let stream = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
    let file = File::open("/dev/null").unwrap();
    for is_listening in [linux::is_listening, portable::is_listening] {
        assert_eq!([listener.as_fd(), stream.as_fd(), file.as_fd()].map(is_listening), [true, false, false]);
    }
}

#[test]
fn only_a_running_process_may_be_this_program() {
    for may_run in [linux::may_run_this_program, portable::may_run_this_program] {
        assert_eq!([std::process::id(), 0, 1 << 30, u32::MAX].map(may_run), [true, false, false, false]);
    }
}

#[test]
fn this_process_is_described() {
    portable::note_start();
    for process in [linux::process(), portable::process()] {
        assert!(process.resident_bytes > 1 << 20 && process.open_files >= 3, "{process:?}");
        assert!(process.uptime() < Duration::from_secs(24 * 3600), "{process:?}");
    }
    assert!(portable::process().processor > Duration::ZERO);
}

#[test]
fn a_route_gives_its_interface() {
    assert_eq!(portable::interface_towards(Ipv4Addr::new(127, 0, 0, 9)).as_deref(), Some("lo"));
}

#[test]
fn what_only_linux_has_is_absent_elsewhere() {
    let file = File::open("/dev/null").unwrap();
    assert!(linux::descriptor_path(file.as_fd()).is_some() && portable::descriptor_path(file.as_fd()).is_none());
    assert!(linux::abstract_address(b"name").is_ok() && portable::abstract_address(b"name").is_err());
    assert!(linux::boot_id().is_some() && portable::boot_id().is_none());
}

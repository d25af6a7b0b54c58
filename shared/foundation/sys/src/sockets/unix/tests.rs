//! This system's form and that of macOS give the same results, except where the latter says otherwise.

use std::{
    fs::File,
    io::{ErrorKind, Read},
    net::{TcpListener, TcpStream},
    os::fd::OwnedFd,
};

use rustix::{
    fs::{OFlags, fcntl_getfl},
    io::{FdFlags, fcntl_getfd},
};
use socket2::{Domain, Socket};

use super::macos;

#[test]
fn a_new_socket_neither_blocks_nor_is_inherited() {
    for new_tcp in [super::new_tcp, macos::new_tcp] {
        let socket = new_tcp(Domain::IPV4).unwrap();
        assert!(fcntl_getfl(&socket).unwrap().contains(OFlags::NONBLOCK));
        assert_eq!(fcntl_getfd(&socket), Ok(FdFlags::CLOEXEC));
    }
}

#[cfg(target_os = "linux")]
#[test]
fn the_user_timeout_is_set() {
    for set_user_timeout in [super::set_user_timeout, macos::set_user_timeout] {
        let socket = super::new_tcp(Domain::IPV4).unwrap();
        set_user_timeout(&socket, std::time::Duration::from_millis(1500)).unwrap();
        assert_eq!(rustix::net::sockopt::tcp_user_timeout(&socket), Ok(1500));
    }
}

#[test]
fn a_connection_has_no_silence_and_can_be_aborted() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let own_end = if cfg!(target_os = "linux") { Err(ErrorKind::ConnectionReset) } else { Ok(0) };
    for (abort, expected) in [super::abort, macos::abort].into_iter().zip([own_end, Ok(0)]) {
        let stream = Socket::from(TcpStream::connect(listener.local_addr().unwrap()).unwrap());
        let (mut peer, _) = listener.accept().unwrap();
        macos::limit_unsent_bytes(&stream, 1).unwrap();
        macos::bound_retransmissions(&stream).unwrap();
        macos::unbound_retransmissions(&stream).unwrap();
        assert_eq!([super::silence(&stream), macos::silence(&stream)], [None, None]);

        abort(&stream).unwrap();
        assert_eq!(peer.read(&mut [0]).map_err(|error| error.kind()), expected);
    }
}

#[test]
fn only_a_listener_listens() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let stream = Socket::from(TcpStream::connect(listener.local_addr().unwrap()).unwrap());
    let listener = Socket::from(listener);
    let file = Socket::from(OwnedFd::from(File::open("/dev/null").unwrap()));
    for is_listening in [super::is_listening, macos::is_listening] {
        assert_eq!([&listener, &stream, &file].map(is_listening), [true, false, false]);
    }
}

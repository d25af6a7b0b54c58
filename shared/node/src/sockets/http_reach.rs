//! Compares the addresses of a gRPC port with those of HTTP, which decides who may watch keys there.

use std::{net::IpAddr, sync::Arc};

use lictor_grpc::HttpReach;
use lictor_net::tls::Tls;

use super::Port;

/// What all clients of `grpc` reach among `ports`. A Unix socket does not count, because its file has permissions.
pub(super) fn http_reach(grpc: &Port, ports: &[Port], tls: &Arc<Tls>) -> HttpReach {
    let Port::Grpc { address, is_secured, .. } = *grpc else { return HttpReach::None };

    let mut reach = HttpReach::None;
    for port in ports {
        match port {
            Port::Http(http) if is_reachable(http.ip(), address.ip()) => return HttpReach::Plain,
            Port::Https(https) if is_reachable(https.ip(), address.ip()) => {
                reach = HttpReach::Https { tls: tls.clone(), is_grpc_secured: is_secured };
            }
            _ => {}
        }
    }
    reach
}

/// Whether the clients of the address `grpc` also reach the address `http`.
fn is_reachable(http: IpAddr, grpc: IpAddr) -> bool {
    // A process on this host reaches all of its addresses.
    grpc.is_loopback() || http == grpc || (http.is_unspecified() && http.is_ipv4() == grpc.is_ipv4())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn http_must_have_the_address_of_grpc() {
        for (http, grpc, expected) in [
            ("127.0.0.1", "127.0.0.1", true),
            ("10.0.0.1", "::1", true),
            ("10.0.0.1", "10.0.0.1", true),
            ("0.0.0.0", "10.0.0.1", true),
            ("0.0.0.0", "::", false),
            ("10.0.0.1", "0.0.0.0", false),
            ("127.0.0.1", "10.0.0.1", false),
        ] {
            assert_eq!(is_reachable(http.parse().unwrap(), grpc.parse().unwrap()), expected, "{http} and {grpc}");
        }
    }
}

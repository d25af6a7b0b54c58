//! The names in the certificate of a host.

use std::net::IpAddr;

use base64::{Engine, prelude::BASE64_STANDARD};
use lictor_tests::cluster::Cluster;

use super::{stored, wait_until_working};

#[test]
fn a_host_gets_no_name_or_address_of_a_server() {
    let cluster = Cluster::init(1, 0);
    let IpAddr::V4(server) = cluster.servers[0].address(0).ip() else { panic!("the harness uses IPv4") };
    let names = format!(
        r#"-hcl=auto_encrypt {{ dns_san = ["web.example", "Server-1.example"] ip_san = ["{server}", "::ffff:{server}", "192.0.2.7"] }}"#
    );
    let host = cluster.files().invite("web").argument(names).started();
    wait_until_working(&host);

    let certificate = BASE64_STANDARD.decode(stored(&host)["certificate"].as_str().unwrap()).unwrap();
    let has = |name: &[u8]| certificate.windows(name.len()).any(|part| part == name);
    assert!(has(b"web.example") && has(&[192, 0, 2, 7]));
    assert!(!has(b"Server-1") && !has(&server.octets()));
    assert!(host.log().contains("the certificate lacks the names of servers"), "{}", host.log());
}

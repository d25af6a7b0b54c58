//! Parses the addresses in the flags of `connect proxy`.

use std::net::{Ipv4Addr, SocketAddr};

use lictor_mesh::proxy::UpstreamSettings;
use lictor_net::outbound::host_and_port;

/// `NAME:PORT` or `NAME:IP:PORT`. As in Consul, the name may end with `.service` or `.query`.
pub fn upstream(text: &str) -> Result<UpstreamSettings, String> {
    let (name, address) = text.split_once(':').filter(|(name, _)| !name.is_empty()).ok_or("expected NAME:PORT")?;
    let address = socket_address(address, Ipv4Addr::LOCALHOST)?;
    let (name, kind) = match name.strip_suffix(".query") {
        Some(query) => (query, "prepared_query"),
        None => (name.trim_suffix(".service"), "service"),
    };
    Ok(UpstreamSettings {
        destination_type: kind.into(),
        destination_name: name.into(),
        local_bind_address: address.ip().to_string(),
        local_bind_port: address.port().into(),
        ..UpstreamSettings::default()
    })
}

/// Without an IP address, it stands for all.
pub fn public(text: &str) -> Result<SocketAddr, String> {
    socket_address(text, Ipv4Addr::UNSPECIFIED)
}

pub fn application(text: &str) -> Result<(String, u16), String> {
    match host_and_port(text) {
        Ok((_, 0)) => Err("the port must not be 0".into()),
        Ok((host, port)) => Ok((host.into(), port)),
        Err(error) => Err(error.to_string()),
    }
}

fn socket_address(text: &str, default: Ipv4Addr) -> Result<SocketAddr, String> {
    let address = match text.rsplit_once(':').unwrap_or(("", text)) {
        ("", port) => port.parse().ok().map(|port| (default, port).into()),
        ("localhost", port) => port.parse().ok().map(|port| (Ipv4Addr::LOCALHOST, port).into()),
        _ => text.parse::<SocketAddr>().ok(),
    };
    address.filter(|address| address.port() > 0).ok_or_else(|| format!("{text:?} is not a port, or IP:PORT"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn forms_of_an_upstream() {
        for (text, expected) in [
            ("db:5432", Some("service db 127.0.0.1 5432")),
            ("db.service:0.0.0.0:1", Some("service db 0.0.0.0 1")),
            ("near.query:[::1]:1", Some("prepared_query near ::1 1")),
            ("web.api:localhost:1", Some("service web.api 127.0.0.1 1")),
            ("db", None),
            (":1", None),
            ("db:0", None),
            ("db:70000", None),
            ("db:host:1", None),
        ] {
            let found = upstream(text).ok().map(|found| {
                let UpstreamSettings {
                    destination_type, destination_name, local_bind_address, local_bind_port, ..
                } = found;
                format!("{destination_type} {destination_name} {local_bind_address} {local_bind_port}")
            });
            assert_eq!(found.as_deref(), expected, "{text}");
        }
    }
}

//! The settings in `DebugConfig` of `/v1/agent/self`, with the names and formats that programs expect.

use std::net::SocketAddr;

use lictor_config::{Config, RoleConfig};
use serde_json::{Map, Value, json};

pub fn debug_config(config: &Config) -> Map<String, Value> {
    let listen = &config.listen;
    let port = |addresses: &[SocketAddr]| addresses.first().map_or(-1, |address| i32::from(address.port()));
    let urls = |schemes: &[&str], addresses: &[SocketAddr]| -> Vec<String> {
        schemes.iter().flat_map(|scheme| addresses.iter().map(move |address| format!("{scheme}://{address}"))).collect()
    };
    let expect = match config.role {
        RoleConfig::Server { expect, .. } => expect,
        RoleConfig::Sidecar => 0,
    };
    let serf_wan = if config.is_server() { i32::from(listen.serf_wan) } else { -1 };

    let fields = json!({
        "AdvertiseAddrLAN": config.advertise,
        "AutoReloadConfig": config.values.auto_reload_config,
        "BindAddr": listen.bind,
        "Bootstrap": expect == 1,
        "BootstrapExpect": expect,
        "DNSAddrs": urls(&["tcp", "udp"], &listen.dns),
        "DNSDomain": config.dns.domain.to_string(),
        "DNSPort": port(&listen.dns),
        "DataDir": config.data_dir,
        "GRPCAddrs": urls(&["tcp"], &listen.grpc),
        "GRPCPort": port(&listen.grpc),
        "GRPCTLSPort": port(&listen.grpc_tls),
        "HTTPAddrs": urls(&["tcp"], &listen.http),
        "HTTPPort": port(&listen.http),
        "HTTPSAddrs": urls(&["tcp"], &listen.https),
        "HTTPSPort": port(&listen.https),
        "LogLevel": config.log.level.to_uppercase(),
        "SerfAdvertiseAddrLAN": format!("tcp://{}", SocketAddr::new(config.advertise, listen.serf_lan)),
        "SerfPortWAN": serf_wan,
        "ServerPort": listen.server,
    });
    match fields {
        Value::Object(fields) => fields,
        _ => Map::new(),
    }
}

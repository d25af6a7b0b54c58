use super::*;
use crate::host::Flags;

fn interfaces() -> Vec<Interface> {
    let of =
        |name: &str, address: &str, prefix| Interface::up(name, address.parse::<std::net::IpAddr>().unwrap(), prefix);
    let off = Interface { flags: Flags::BROADCAST, ..of("eth3", "10.9.9.9", 8) };
    vec![
        of("lo", "127.0.0.1", 8),
        of("lo", "::1", 128),
        of("eth0", "fe80::1", 64),
        of("eth0", "10.1.2.3", 16),
        Interface { is_default: true, ..of("eth1", "192.168.7.9", 24) },
        of("eth2", "93.184.216.34", 24),
        of("docker0", "172.17.0.1", 16),
        of("veth0", "169.254.3.4", 16),
        off,
    ]
}

/// Evaluates a pipeline in a template.
fn evaluated(pipeline: &str) -> Result<String, ExpandError> {
    expand(&format!("{{{{ {pipeline} }}}}"), &interfaces())
}

#[test]
fn a_text_keeps_what_is_no_template() {
    for (text, expected) in [
        ("10.0.0.1", "10.0.0.1"),
        ("{{GetInterfaceIP `eth1`}} 127.0.0.1", "192.168.7.9 127.0.0.1"),
        ("a {{- GetPrivateIP -}} b", "a192.168.7.9b"),
        ("a {{ GetPrivateIP -}} b", "a 192.168.7.9b"),
        ("{{ GetInterfaceIP \"eth9\" }}", ""),
        ("{{ GetInterfaceIP \"^docker[0-9]{1}\" }}:80", "172.17.0.1:80"),
        ("{{ GetInterfaceIP \"^docker\\\\d\" }}", "172.17.0.1"),
    ] {
        assert_eq!(expand(text, &interfaces()).as_deref(), Ok(expected), "{text}");
    }
}

#[test]
fn sources() {
    for (pipeline, expected) in [
        ("GetPrivateIP", "192.168.7.9"),
        ("GetPublicIP", "93.184.216.34"),
        ("GetPrivateIPs", "10.9.9.9 10.1.2.3 172.17.0.1 192.168.7.9"),
        ("GetPublicIPs", "93.184.216.34"),
        ("GetInterfaceIP \"eth0\"", "10.1.2.3"),
        ("GetInterfaceIP \"lo\"", "127.0.0.1"),
        ("GetInterfaceIPs \"lo\"", "127.0.0.1 ::1"),
        ("GetAllInterfaces | attr \"address\"", "127.0.0.1"),
        (". | attr \"address\"", "127.0.0.1"),
        ("GetDefaultInterfaces | attr \"address\"", "192.168.7.9"),
        ("GetDefaultInterfaces | exclude \"type\" \"IPv6\" | attr \"address\"", "192.168.7.9"),
        ("GetPrivateInterfaces | join \"address\" \" \"", "192.168.7.9 10.1.2.3 172.17.0.1"),
        ("attr \"address\" (GetPublicInterfaces | limit 1)", "93.184.216.34"),
        ("GetPublicInterfaces | include \"name\" \"eth1\" | attr \"address\"", ""),
    ] {
        assert_eq!(evaluated(pipeline).as_deref(), Ok(expected), "{pipeline}");
    }
}

#[test]
fn lists_are_filtered_and_sorted() {
    for (filters, expected) in [
        ("include \"network\" \"10.0.0.0/8\"", "eth0 eth3"),
        ("include \"network\" \"10.0.0.0/8|172.16.0.0/12\"", "eth0 docker0 eth3"),
        ("include \"address\" \"^10\\\\.\"", "eth0 eth3"),
        ("include \"rfc\" \"1918\" | sort \"name\" | limit 2", "docker0 eth0"),
        ("include \"RFC\" \"6890\" | exclude \"rfc\" \"3927\" | exclude \"rfc\" \"1918|4291\"", "lo"),
        ("include \"type\" \"IPv6\"", "lo eth0"),
        ("include \"type\" \"ipv4|ipv6\" | unique \"name\"", "lo eth0 eth1 eth2 docker0 veth0 eth3"),
        ("include \"size\" \"24\"", "eth1 eth2"),
        ("include \"port\" \"1\"", ""),
        ("include \"flags\" \"loopback\"", "lo lo"),
        ("include \"flags\" \"down\"", "eth3"),
        ("include \"flag\" \"broadcast\"", "eth3"),
        ("exclude \"flags\" \"up\"", "eth3"),
        ("exclude \"flags\" \"forwardable|up\"", ""),
        ("include \"flags\" \"global unicast\" | exclude \"flags\" \"forwardable\"", ""),
        ("include \"type\" \"IPv4\" | sort \"default,-size\" | limit 3", "eth1 eth2 eth0"),
        ("exclude \"flags\" \"loopback\" | sort \"private,-type,+address\" | limit 3", "eth0 eth0 eth3"),
        ("sort \"-name\" | limit 1", "veth0"),
        ("sort \"size\" | offset 7", "eth0 lo"),
        ("offset \"-2\" | limit 1", "veth0"),
    ] {
        let pipeline = format!("GetAllInterfaces | {filters} | join \"name\" \" \"");
        assert_eq!(evaluated(&pipeline).as_deref(), Ok(expected), "{pipeline}");
    }
}

#[test]
fn values_and_arithmetic() {
    for (interface, steps, expected) in [
        ("eth0", "attr \"network\"", "10.1.0.0"),
        ("eth0", "attr \"netmask\"", "255.255.0.0"),
        ("eth0", "attr \"mask_bits\"", "16"),
        ("eth0", "attr \"broadcast\"", "10.1.255.255"),
        ("eth0", "attr \"first_usable\"", "10.1.0.1"),
        ("eth0", "attr \"last_usable\"", "10.1.255.254"),
        ("eth0", "attr \"size\"", "65536"),
        ("eth0", "attr \"string\"", "10.1.2.3/16"),
        ("eth0", "attr \"type\"", "IPv4"),
        ("eth0", "attr \"hex\"", "0a010203"),
        ("eth0", "attr \"octets\"", "10 1 2 3"),
        ("eth0", "attr \"uint32\"", "167838211"),
        ("lo", "attr \"flags\"", "up|loopback"),
        ("eth0", "math \"address\" \"+256\" | attr \"address\"", "10.1.3.3"),
        ("eth0", "math \"address\" \"-66052\" | attr \"address\"", "9.255.255.255"),
        ("eth0", "math \"network\" \"+2\" | attr \"address\"", "10.1.0.2"),
        ("eth0", "math \"network\" \"-1\" | attr \"address\"", "10.1.255.255"),
        ("eth0", "math \"network\" \"+65537\" | attr \"address\"", "10.1.0.1"),
        ("eth0", "math \"mask\" \"8\" | attr \"string\"", "10.0.0.0/8"),
        ("eth0", "math \"mask\" \"24\" | attr \"string\"", "10.1.2.0/16"),
    ] {
        let pipeline =
            format!("GetAllInterfaces | include \"name\" \"^{interface}\" | include \"type\" \"IPv4\" | {steps}");
        assert_eq!(evaluated(&pipeline).as_deref(), Ok(expected), "{pipeline}");
    }
    let six = "GetAllInterfaces | include \"type\" \"IPv6\" | exclude \"name\" \"lo\"";
    for (steps, expected) in [
        ("attr \"network\"", "fe80::"),
        ("attr \"last_usable\"", "fe80::ffff:ffff:ffff:ffff"),
        ("math \"network\" \"+16\" | attr \"address\"", "fe80::10"),
        ("math \"mask\" \"0\" | attr \"size\"", "340282366920938463463374607431768211456"),
    ] {
        assert_eq!(evaluated(&format!("{six} | {steps}")).as_deref(), Ok(expected), "{steps}");
    }
}

#[test]
fn invalid_template_is_an_error() {
    let deep = format!("{{{{ {}", "(".repeat(100_000));
    for (text, expected) in [
        ("{{ GetPrivateIP", "without \"}}\""),
        ("{{ }}", "empty template"),
        ("{{ GetDefaultGateway }}", "unknown function or invalid arguments: \"GetDefaultGateway\""),
        ("{{ GetInterfaceIP \"eth0 }}", "unterminated quote"),
        ("{{ GetInterfaceIP \"\\d\" }}", "unknown escape"),
        ("{{ GetInterfaceIP \"(\" }}", "invalid regular expression"),
        ("{{ GetAllInterfaces }}", "the result is a list of interfaces (add | attr \"address\")"),
        ("{{ GetPrivateIP | attr \"address\" }}", "invalid arguments: \"attr address 192.168.7.9\""),
        ("{{ GetPrivateIP ) }}", "unexpected \")\""),
        ("{{ (GetPrivateIP }}", "a \"(\" without \")\""),
        ("{{ \"a\" \"b\" }}", "expected the name of a function"),
        ("{{ GetAllInterfaces | include \"network\" \"x\" | attr \"address\" }}", "unknown value \"x\""),
        ("{{ GetAllInterfaces | include \"colour\" \"red\" }}", "unknown selector \"colour\""),
        ("{{ GetAllInterfaces | include \"rfc\" \"1\" }}", "unknown value \"1\""),
        ("{{ GetAllInterfaces | include \"flags\" \"up|red\" }}", "unknown value \"red\""),
        ("{{ GetAllInterfaces | sort \"colour\" }}", "unknown key \"colour\""),
        ("{{ GetAllInterfaces | unique \"colour\" }}", "unknown attribute \"colour\""),
        ("{{ GetAllInterfaces | offset 99 }}", "exceeds the number of interfaces, 9"),
        ("{{ GetAllInterfaces | attr \"colour\" }}", "unknown attribute \"colour\""),
        ("{{ GetAllInterfaces | math \"address\" \"1\" | attr \"address\" }}", "invalid operand \"1\" for 127.0.0.1"),
        ("{{ GetAllInterfaces | math \"mask\" \"33\" | attr \"address\" }}", "invalid operand \"33\""),
        (&format!("{deep} }}}}"), "nested parentheses"),
    ] {
        let error = expand(text, &interfaces()).expect_err(text).to_string();
        assert!(error.contains(expected), "{}: {error}", text.get(..80).unwrap_or(text));
    }
}

#[test]
fn the_network_of_no_bits_has_every_address() {
    assert!(in_network([1, 2, 3, 4].into(), [0, 0, 0, 0].into(), 0));
    assert!(!in_network([1, 2, 3, 4].into(), [1, 2, 3, 5].into(), 32));
    let too_long = in_network([1, 2, 3, 4].into(), [1, 2, 3, 4].into(), 255);
    assert!(too_long, "a prefix that is too long is the address itself");
}

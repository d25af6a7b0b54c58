//! Local names, from the texts of their files to answers.

use hickory_proto::{
    op::ResponseCode::{NXDomain, NoError, ServFail},
    rr::{
        Name,
        RecordType::{A, AAAA, MX, PTR, SRV, TXT},
    },
};

use lictor_sys::file_stamp::FileStamps;

use super::*;
use crate::files::FileError;

const SOA: &str = "@ SOA ns hostmaster 1 3600 600 86400 60\n";
const ZONE: &str = r#"
$ttl 1m
@   IN SOA ns hostmaster ( 2024010101 ; serial
                           1h 10m 1d 30 )
       NS  ns
       MX  10 mail
       A   10.0.0.1
mail 7 A   10.0.0.2
mail 7 A   10.0.0.2
my_db  [AGE:3600001] a 10.0.0.3
www    CNAME @
shop   CNAME my_web.service.consul.
key    TXT ( "v=1; a (b)"
             " \"c\"" )
note   5 IN txt "caf\195\169\059" a\;b @
_sip._tcp SRV 1 2 5060 mail
branch NS  ns.other.example.
bücher A   10.0.0.5
old    WKS 10.0.0.1 tcp smtp
$ORIGIN apps
*      A   10.0.0.4
six    AAAA fd00::6
"#;

fn origin() -> Name {
    Name::from_ascii("corp.example.").unwrap()
}

fn zone(text: &str) -> Result<(Zone, Option<FileError>), FileError> {
    Zone::parse(&origin(), "zone".as_ref(), text.as_bytes(), &mut FileStamps::default())
}

fn answer(name: &str, kind: RecordType, recursor_labels: u8) -> Option<DnsAnswer> {
    let hosts = Hosts::parse("10.1.0.1 printer nas.corp.example").0;
    let broken = Name::from_ascii("broken.example.").unwrap();
    let zones = vec![(origin(), Some(Arc::new(zone(ZONE).unwrap().0))), (broken, None)];
    let names = LocalNames { hosts: Some(Arc::new(hosts)), zones };
    names.answer(&Query::query(Name::from_ascii(name).unwrap(), kind), recursor_labels)
}

fn data(records: &[Record]) -> String {
    records.iter().map(|record| format!("{} {}", record.ttl, record.data)).collect::<Vec<_>>().join(", ")
}

#[test]
fn records_of_zones_hosts_and_reserved_names() {
    for (name, kind, code, expected) in [
        ("Corp.Example.", A, NoError, "60 10.0.0.1"),
        ("MAIL.corp.example.", A, NoError, "7 10.0.0.2"),
        ("my_db.corp.example.", A, NoError, "60 10.0.0.3"),
        ("www.corp.example.", A, NoError, "60 corp.example."),
        ("key.corp.example.", TXT, NoError, "60 v=1; a (b) \"c\""),
        ("note.corp.example.", TXT, NoError, "5 café;a;b@"),
        ("_sip._tcp.corp.example.", SRV, NoError, "60 1 2 5060 mail.corp.example."),
        ("_tcp.corp.example.", A, NoError, ""),
        ("none.corp.example.", A, NXDomain, ""),
        ("a.b.apps.corp.example.", A, NoError, "60 10.0.0.4"),
        ("a.apps.corp.example.", AAAA, NoError, ""),
        ("six.apps.corp.example.", A, NoError, ""),
        ("a.six.apps.corp.example.", A, NXDomain, ""),
        ("nas.corp.example.", A, NoError, "0 10.1.0.1"),
        ("Printer.", AAAA, NoError, ""),
        ("1.0.1.10.in-addr.arpa.", PTR, NoError, "0 printer."),
        ("localhost.", A, NoError, "0 127.0.0.1"),
        ("app.localhost.", AAAA, NoError, "0 ::1"),
        ("xn--bcher-kva.corp.example.", A, NoError, "60 10.0.0.5"),
        ("old.corp.example.", RecordType::from(11), ServFail, ""),
        ("old.corp.example.", A, NoError, ""),
        ("db.broken.example.", A, ServFail, ""),
        ("a.invalid.", A, NXDomain, ""),
    ] {
        let got = answer(name, kind, 0).unwrap();
        assert_eq!((got.code, data(&got.answers).as_str()), (code, expected), "{name} {kind}");
        assert!(got.answers.iter().all(|record| record.name.to_ascii() == name), "{name}");
    }
    assert_eq!(data(&answer("corp.example.", MX, 0).unwrap().additional), "7 10.0.0.2");
    assert_eq!(answer("none.corp.example.", A, 0).unwrap().authority[0].ttl, 30);
    assert_eq!(answer("shop.corp.example.", A, 0).unwrap().unresolved[0].to_ascii(), "my_web.service.consul.");
}

#[test]
fn other_names_are_left_to_the_recursors() {
    for (name, kind, recursor_labels) in [
        ("other.example.", A, 0),
        ("printer.", MX, 0),
        ("a.branch.corp.example.", A, 0),
        ("a.apps.corp.example.", A, 3),
        ("app.localhost.", A, 1),
    ] {
        assert!(answer(name, kind, recursor_labels).is_none(), "{name}");
    }
}

#[test]
fn a_broken_zone_is_refused_with_its_line() {
    let long_text = format!("a TXT {}", "x".repeat(256));
    let many_labels = format!("$GENERATE 1-65535 {}$ A 10.0.0.1", "a.".repeat(115));
    let long_template = format!("$GENERATE 1-2 a TXT {}", "${0,255}".repeat(10_000));
    let many_words = format!("a TXT {}", "b ".repeat(300_000));
    for (text, line, expected) in [
        ("\na A 10.0.0.256", 3, "\"10.0.0.256\" is not an IPv4 address"),
        ("a", 2, "ends too early"),
        ("a XY 1", 2, "XY"),
        (&long_text, 2, "255"),
        ("a TXT \"b\nc A 10.0.0.1", 2, "\" has no counterpart"),
        ("a TXT ( b\nc A 10.0.0.1", 2, "( has no counterpart"),
        ("a A 10.0.0.1 10.0.0.2", 2, "too many words"),
        (r"a TXT \256", 2, "three digits up to 255"),
        (r"a A \# 3 0a0000", 2, "does not fit the type A"),
        ("$GENERATE 0-2000000000 a$ A 10.0.0.1", 2, "more than 1024 MiB of memory"),
        (&many_labels, 2, "more than 1024 MiB of memory"),
        (&long_template, 2, "longer than any can be"),
        (&many_words, 2, "longer than any can be"),
        ("export CONSUL_HTTP_TOKEN=3c9e770f-aaaa-4bbb-8ccc-0123456789ab", 2, r#""..." is not"#),
        ("$GENERATE 1-2 a${0,999999} A 10.0.0.1", 2, "not a template"),
        ("$TTL soon", 2, "soon"),
        ("$INCLUDE other", 2, "cannot read other"),
        ("a CNAME b\n  A 10.0.0.1", 3, "a.corp.example. has a CNAME and another record"),
        ("a CNAME b\nA CNAME c", 3, "has a CNAME and another record"),
    ] {
        let error = zone(&format!("{SOA}{text}")).err().unwrap().to_string();
        assert!(error.starts_with(&format!("zone:{line}: ")) && error.contains(expected), "{text}: {error}");
    }
    assert!(zone("a A 10.0.0.1").err().unwrap().to_string().contains("no SOA"));
    assert!(zone("other. SOA a b 1 2 3 4 5").err().unwrap().to_string().contains("other. is outside the zone"));
}

#[test]
fn a_record_that_cannot_be_served_is_skipped_and_named() {
    for (text, expected) in [
        ("a.other. A 10.0.0.1", "zone:2: a.other. is outside"),
        ("other. SOA a b 1 2 3 4 5", "zone:2: other. is outside"),
        ("a KEY ZONE|HOST DNSSEC 8 AwEAAQ==", "zone:2: this type"),
        ("a APL 1:10.0.0.0/8", "zone:2: this type"),
        ("@ SOA ns hostmaster 1 3600 600 86400 60\n@ SOA a b 1 2 3 4 5", "zone:3: the zone has a second SOA"),
    ] {
        let skipped = zone(&format!("{SOA}{text}")).unwrap().1.unwrap().to_string();
        assert!(skipped.starts_with(expected), "{skipped}");
    }
}

#[test]
fn a_file_that_includes_itself_is_refused() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let text = format!("$INCLUDE {:?}", file.path());
    std::fs::write(&file, &text).unwrap();
    assert!(zone(&text).err().unwrap().to_string().contains("nested files"));
}

proptest::proptest! {
    #[test]
    fn any_line_is_served_or_named(
        line in r#"(a|\$GENERATE 1-2 a\$) (TXT|LOC|SVCB 1 \.|DNAME|SRV|ANAME|CSYNC 1 1|TYPE39 \\# 1) [ 0-9amNE.,=é"();\\${}-]{0,20}"#,
    ) {
        match zone(&format!("{SOA}{line}")) {
            Ok((zone, _)) => for name in ["a.corp.example.", "b.a.corp.example."] {
                assert!(zone.answer(&Query::query(Name::from_ascii(name).unwrap(), RecordType::ANY)).is_some());
            },
            Err(error) => assert!(error.to_string().starts_with("zone:2: ")),
        }
    }
}

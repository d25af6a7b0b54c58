//! A zone has the records that BIND finds in the same files.

use std::collections::BTreeSet;

use hickory_proto::{op::ResponseCode, rr::RecordType};
use lictor_tests::{agent::Agent, child, command::succeeded, dns::Transport::Udp, installed, source, tier};

const FOLDER: &str = "tests/system/dns/zones";

fn agent() -> Agent {
    let file = source::root().join(FOLDER).join("corp.zone");
    Agent::dev("names")
        .argument(format!(r#"-hcl=dns_config {{ zone_files {{ "corp.example" = {file:?} }} }}"#))
        .started()
}

/// The words of each record.
fn records(text: &str) -> BTreeSet<Vec<&str>> {
    text.lines().map(|line| line.split_whitespace().collect()).collect()
}

#[tier(programs)]
#[test]
fn every_record_is_served_as_bind_reads_it() {
    let Some(bind) = installed::find("named-checkzone", "bind9-utils") else { return };
    let Some(dig) = installed::find("dig", "bind9-dnsutils") else { return };
    let arguments = ["-q", "-i", "none", "-D", "-o", "-", "corp.example", "corp.zone"];
    let dump = succeeded(child::command(bind).args(arguments).current_dir(source::root().join(FOLDER)));
    let mut expected = records(&dump);
    expected.retain(|words| (words[0], words[3]) != ("lab.corp.example.", "NS"));
    assert!(expected.len() > 50, "{dump}");

    let agent = agent();
    let mut dig = child::command(dig);
    dig.args(["@127.0.0.1", "-p", &agent.ports.dns.to_string(), "+noall", "+answer"]);
    let answers = succeeded(dig.args(expected.iter().flat_map(|words| [words[0], words[3]])));
    let found = records(&answers);
    assert!(found == expected, "only BIND: {:?}\nonly the agent: {:?}", &expected - &found, &found - &expected);
}

#[test]
fn aliases_end_as_their_targets_do() {
    let agent = agent();
    for (name, code, types) in [
        ("one.moved", ResponseCode::NoError, "[DNAME, CNAME, A]"),
        ("none.moved", ResponseCode::NXDomain, "[DNAME, CNAME, SOA]"),
        ("moved", ResponseCode::NoError, "[SOA]"),
        ("dangling", ResponseCode::NXDomain, "[CNAME, SOA]"),
    ] {
        let response = agent.dns().ask(Udp, &format!("{name}.corp.example"), RecordType::A).unwrap();
        let found: Vec<_> =
            response.answers.iter().chain(&response.authorities).map(|record| record.record_type()).collect();
        assert_eq!((response.metadata.response_code, &*format!("{found:?}")), (code, types), "{name}");
    }
}

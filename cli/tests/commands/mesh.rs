//! The commands of the service mesh: their requests, output and exit codes.

use std::fs;

use tempfile::TempDir;

use crate::mock_agent::{CommandOutput, MockAgent, reply};

const ROW: &str = r#"{"ID": "17", "SourceName": "web", "DestinationName": "db", "Action": "allow", "Precedence": 9,
    "Description": "orders", "Meta": {"ticket": "5"}, "CreatedAt": "2026-03-02T04:05:06.7Z"}"#;
const ROW_BY_NAME: &str = r#"{"SourceName": "*", "DestinationName": "db", "Action": "deny", "Precedence": 8,
    "Meta": null, "CreatedAt": "0001-01-01T00:00:00Z"}"#;
const EXACT: &str = "/v1/connect/intentions/exact?source=web&destination=db";
/// The request that finds out whether the mesh is on.
const PROBE: &str = "GET /v1/connect/intentions?filter=";
const OFF: &str = "Connect must be enabled in order to use this endpoint";

fn requests(agent: &MockAgent) -> Vec<String> {
    agent.asked().into_iter().filter(|request| !request.starts_with(PROBE)).collect()
}

/// Runs a line in which `FILE` stands for a file with this content.
fn with_file(agent: &MockAgent, line: &str, content: impl AsRef<[u8]>) -> CommandOutput {
    let directory = TempDir::new().unwrap();
    let path = directory.path().join("file");
    fs::write(&path, content).unwrap();
    agent.invoke(&line.replace("FILE", path.to_str().unwrap()))
}

fn succeeded(out: &str) -> CommandOutput {
    CommandOutput { code: 0, out: out.into(), err: String::new() }
}

#[test]
fn intentions_are_read_and_written_with_consuls_output() {
    let rows = format!("[{ROW}, {ROW_BY_NAME}]");
    let matches = format!(r#"{{"db": {rows}}}"#);
    let details = "Source:        web\nDestination:   db\nAction:        allow\nID:            17\nDescription:   orders\n\
                   Meta[ticket]:  5\nCreated At:    Monday, 02-Mar-26 04:05:06 UTC\n";
    let table = "ID  Source  Action  Destination  Precedence\n17  web     allow   db           9\n    \
                 *       deny    db           8\n";
    let matched = "web => db (allow)\n* => db (deny)\n";
    for (line, answer, request, out) in [
        (
            "create web db",
            "{}",
            r#"POST  {"Action":"allow","DestinationName":"db","SourceName":"web","SourceType":"consul"}"#,
            "Created: web => db (allow)\n",
        ),
        (
            "create -deny -meta a=b default/* db",
            "{}",
            r#"POST  {"Action":"deny","DestinationName":"db","Meta":{"a":"b"},"SourceName":"*","SourceType":"consul"}"#,
            "Created: * => db (deny)\n",
        ),
        ("check web db", r#"{"Allowed": true}"#, "GET /check?source=web&destination=db", "Allowed\n"),
        ("get web db", ROW, "GET /exact?source=web&destination=db", details),
        ("get 17", ROW_BY_NAME, "GET /17", "Source:       *\nDestination:  db\nAction:       deny\n"),
        ("list -stale", &rows, "GET ?stale=", table),
        ("match db", &matches, "GET /match?by=destination&name=db", matched),
        ("match -source web", r#"{"web": null}"#, "GET /match?by=source&name=web", ""),
        ("delete web db", "true", "DELETE /exact?source=web&destination=db", "Intention deleted.\n"),
        ("delete -datacenter=dc2 17", "true", "DELETE /17?dc=dc2", "Intention deleted.\n"),
    ] {
        let agent = MockAgent::new(&[("", answer)]);
        assert_eq!(agent.invoke(&format!("intention {line}")), succeeded(out), "{line}");
        assert_eq!(agent.asked(), [request.replacen(' ', " /v1/connect/intentions", 1)], "{line}");
    }
}

#[test]
fn replace_writes_in_the_way_of_the_existing_intention() {
    for (answers, write, out) in [
        (&[("GET", ROW), ("PUT", "{}")][..], "PUT /v1/connect/intentions/17 {".to_owned(), ""),
        (&[("GET", ROW_BY_NAME), ("PUT", "true")], format!("PUT {EXACT} {{"), ""),
        (&[("POST", "{}")], "POST /v1/connect/intentions {".into(), "Created: web => db (deny)\n"),
    ] {
        let agent = MockAgent::new(answers);
        let printed = agent.invoke("intention create -replace -deny web db");
        assert_eq!((printed.code, printed.out.as_str()), (0, out), "{printed:?}");
        let asked = agent.asked();
        assert!(asked.len() == 2 && asked[1].starts_with(&write) && asked[1].contains("deny"), "{asked:?}");
    }
}

#[test]
fn entries_and_the_authority_are_read_and_changed() {
    let rotated = r#"{"ActiveRootID": "ab:cd"}"#;
    for (line, answer, request, out) in [
        ("config read -kind=mesh -name=mesh", r#"{"Kind":"mesh"}"#, "GET /v1/config/mesh/mesh", "{\n    \"Kind\""),
        ("config list -kind=k -filter=f", r#"[{"Name": "a"}, {"Name": "b"}]"#, "GET /v1/config/k?filter=f", "a\nb\n"),
        ("config list -kind=mesh", "[{}]", "GET /v1/config/mesh", "mesh\n"),
        ("config delete -kind=k -name=a", "{}", "DELETE /v1/config/k/a", "Config entry deleted: k/a\n"),
        ("config delete -cas -modify-index=4 -kind=k -name=a", "true", "DELETE /v1/config/k/a?cas=4", "Config entry"),
        (
            "connect ca get-config",
            r#"{"Provider":"consul"}"#,
            "GET /v1/connect/ca/configuration",
            "{\n    \"Provider\"",
        ),
        ("connect ca rotate", rotated, "POST /v1/connect/ca/rotate", "The new root is ab:cd\nThe former root stays"),
        ("connect ca rotate -distrust=false", rotated, "POST /v1/connect/ca/rotate", "The new root is ab:cd\n"),
    ] {
        let agent = MockAgent::new(&[("", answer)]);
        let printed = agent.invoke(line);
        assert!(printed.code == 0 && printed.out.starts_with(out) && printed.err.is_empty(), "{line}: {printed:?}");
        assert_eq!(requests(&agent), [request], "{line}");
    }
}

#[test]
fn a_distrust_says_only_what_the_datacenters_have_confirmed() {
    let roots = |domain, id| reply("200 OK", &format!(r#"{{"TrustDomain": "{domain}", "Roots": [{{"ID": "{id}"}}]}}"#));
    let failure = |reason| reply("500 Internal Server Error", reason);
    for (answers, code, line) in [
        (vec![roots("own", "old"), roots("own", "new")], 0, "dc2 has dropped the former roots"),
        (vec![failure(OFF)], 0, "dc2 has no mesh"),
        (vec![roots("other", "old")], 0, "dc2 keeps the roots of another mesh, other"),
        (vec![roots("own", "old")], 2, "NOT CONFIRMED by dc2: it lacks the new root"),
        (vec![failure("No path to datacenter")], 2, "NOT CONFIRMED by dc2: Unexpected response code: 500 (No path"),
    ] {
        let mut of_dc2 = answers.into_iter().cycle();
        let agent = MockAgent::answering(move |request| match request.trim_end() {
            "POST /v1/connect/ca/rotate?distrust=" => reply("200 OK", r#"{"ActiveRootID": "new"}"#),
            "GET /v1/catalog/datacenters" => reply("200 OK", r#"["dc1", "dc2"]"#),
            "GET /v1/connect/ca/roots?dc=dc2" => of_dc2.next().unwrap(),
            _ => roots("own", "new"),
        });
        let printed =
            agent.invoke(&format!("connect ca rotate -distrust -wait={}", if code == 0 { "1m" } else { "2s" }));
        assert!(printed.code == code && printed.out.contains(line), "{printed:?}");
        assert!(printed.out.contains("dc1 has dropped the former roots"), "{printed:?}");
        assert_eq!(printed.out.contains("no longer trusted"), code == 0, "{printed:?}");
    }

    let agent = MockAgent::new(&[]);
    assert!(agent.invoke("connect ca rotate -distrust -wait=soon").err.contains("-wait") && agent.asked().is_empty());
}

#[test]
fn files_are_sent_as_json_in_each_encoding() {
    let entry = "kind = \"k\"\nname = \"é\"\nsources { name = \"a\" }\nsources { name = \"b\" }\n";
    let body = r#"{"kind":"k","name":"é","sources":[{"name":"a"},{"name":"b"}]}"#;
    let intention = r#"{"Action":"deny","DestinationName":"db","SourceName":"web"}"#;
    let configuration = r#"{"Provider": "consul", "ForceWithoutCrossSigning": true}"#;
    let set = |force| {
        format!(r#"PUT /v1/connect/ca/configuration {{"ForceWithoutCrossSigning":{force},"Provider":"consul"}}"#)
    };
    for (line, text, request, out) in [
        ("config write FILE", entry, format!("PUT /v1/config {body}"), "Config entry written: k/é\n"),
        ("config write -cas FILE", body, format!("PUT /v1/config?cas=0 {body}"), "Config entry written: k/é\n"),
        ("config delete -filename=FILE", entry, "DELETE /v1/config/k/%C3%A9".into(), "Config entry deleted: k/é\n"),
        (
            "intention create -file FILE",
            intention,
            format!("POST /v1/connect/intentions {intention}"),
            "Created: web => db (deny)\n",
        ),
        ("connect ca set-config -config-file=FILE", configuration, set(false), "Configuration updated!\n"),
        (
            "connect ca set-config -force-without-cross-signing -config-file=FILE",
            configuration,
            set(true),
            "Configuration updated!\n",
        ),
    ] {
        let marked = format!("\u{feff}{text}");
        let utf_16: Vec<u8> = marked.encode_utf16().flat_map(u16::to_le_bytes).collect();
        for content in [text.as_bytes(), marked.as_bytes(), &utf_16] {
            let agent = MockAgent::new(&[("", "true")]);
            assert_eq!(with_file(&agent, line, content), succeeded(out), "{line}");
            assert_eq!(requests(&agent), [request.as_str()], "{line}");
        }
    }
}

#[test]
fn a_negative_answer_has_consuls_exit_code() {
    for (line, answer, code, part) in [
        ("intention check web db", Some(r#"{"Allowed": false}"#), 1, "Denied\n"),
        ("intention check web db", None, 2, "Error checking the connection: Unexpected response code: 404"),
        ("intention check web db", Some("{}"), 2, "invalid response"),
        ("intention list", Some("[]"), 2, "There are no intentions.\n"),
        ("intention get web db", None, 1, r#"Intention not found with source "web" and destination "db""#),
        ("intention get 17", None, 1, r#"Intention not found with ID "17""#),
        ("config read -kind=k -name=a", None, 1, "Error reading config entry k/a: Unexpected response code: 404"),
        ("config write -cas -modify-index=4 FILE", Some("false"), 1, "Config entry not updated: mesh/mesh"),
        ("config delete -cas -modify-index=4 -filename=FILE", Some("false"), 1, "Config entry not deleted: mesh/mesh"),
    ] {
        let agent = MockAgent::new(answer.map(|answer| ("", answer)).as_slice());
        let printed = with_file(&agent, line, r#"Kind = "mesh""#);
        assert!(
            printed.code == code && format!("{}{}", printed.out, printed.err).contains(part),
            "{line}: {printed:?}"
        );
    }
}

#[test]
fn an_invalid_line_sends_nothing() {
    for (line, code, part) in [
        ("intention create web", 1, "Give a source and a destination"),
        ("intention create a b c", 1, "put * in quotes"),
        ("intention create -allow -deny web db", 1, "exclude each other"),
        ("intention create team/web db", 1, "names a namespace"),
        ("intention create -deny -file FILE", 1, "its Action is not \"deny\""),
        ("intention create -file FILE FILE.missing", 1, "Failed to read file"),
        ("intention check web", 2, "<DESTINATION>"),
        ("intention check -colour web db", 2, "--colour"),
        ("intention match -source -destination web", 1, "exclude each other"),
        ("config write FILE", 1, "has no Kind"),
        ("config read -kind=k -name=", 1, "--name"),
        ("config delete -kind=k", 1, "give -kind and -name"),
        ("config delete -kind=k -filename=FILE", 1, "cannot be used with"),
        ("config delete -kind=k -name=a -cas", 1, "needs a -modify-index"),
        ("config delete -kind=k -name=a -modify-index=4", 1, "needs -cas"),
        ("connect ca set-config", 1, "--config-file"),
        ("connect envoy -sidecar-for web -bootstrap -- -l debug", 1, "cannot be used with"),
        ("connect envoy -bootstrap", 1, "-sidecar-for or -proxy-id"),
        ("connect envoy -sidecar-for web -admin-bind 19000", 1, "-admin-bind"),
        ("connect envoy -gateway=mesh -register", 1, "no gateways"),
        ("connect expose -service=web", 1, "no gateways"),
        ("connect redirect-traffic", 1, "no transparent proxy"),
        ("why db -from=", 1, "a value is required"),
    ] {
        let agent = MockAgent::new(&[]);
        let printed = with_file(&agent, line, r#"{"Action": "allow"}"#);
        assert!(printed.code == code && printed.out.is_empty() && printed.err.contains(part), "{line}: {printed:?}");
        assert!(agent.asked().is_empty(), "{line}");
    }
}

#[test]
fn why_explains_a_call() {
    let allowed = format!(r#"{{"Allowed": true, "Reason": "By web => db", "Intention": {ROW}}}"#);
    let denied = r#"{"Allowed": false, "Reason": "By\u001b default", "Intention": null}"#;
    let to_allow = "-> To allow it: lictor intention create -replace -allow web db\n";
    for (decision, all, healthy, code, parts) in [
        (&*allowed, "[{},{}]", "[{}]", 0, ["web may call db\n    By web => db\n      | orders\n", "(1 of 2)"]),
        (&allowed, "[{}]", "[]", 2, ["-replace -deny web db", "db has NO healthy instance in the mesh (0 of 1)"]),
        (&allowed, "[]", "[]", 2, ["db has NO instance in the mesh\n", "sidecar_service"]),
        (denied, "[{}]", "[{}]", 2, ["web may NOT call db\n    By\\u{1b} default\n", to_allow]),
    ] {
        let check = "/check?source=web&destination=db&explain";
        let agent = MockAgent::new(&[(check, decision), ("passing", healthy), ("/v1/health/connect/db", all)]);
        let printed = agent.invoke("why db -from=web");
        assert!(printed.code == code && parts.iter().all(|part| printed.out.contains(part)), "{printed:?}");
    }
}

#[test]
fn a_drain_mentions_the_mesh_only_while_it_is_on() {
    let instances = r#"[{"Service": {"ID": "db-1"}}, {"Service": {"ID": "db-2"}}]"#;
    let proxies = r#"[
        {"Node": {"Node": "a"}, "Checks": [{"Type": "ttl", "Status": "passing"}],
         "Service": {"Kind": "connect-proxy", "ID": "own", "Proxy": {"DestinationServiceID": "db-1"}}},
        {"Node": {"Node": "b"}, "Checks": [{"Type": "alias", "Status": "passing"}],
         "Service": {"Kind": "connect-proxy", "ID": "usual", "Proxy": {"DestinationServiceID": "db-2"}}}]"#;
    for (flags, in_mesh, is_on, remark) in [
        ("-id=db-1 -share=5%", proxies, true, Some("-share has no effect")),
        ("-id=db-1 -weight=3", proxies, true, Some("-weight has no effect")),
        ("-force", proxies, true, Some(r#"mesh: "own" on "a". Drain"#)),
        ("-id=db-2", proxies, true, None),
        ("-id=db-1 -share=5%", "[]", true, None),
        ("-id=db-1 -share=5%", proxies, false, None),
        ("-id=db-1 -format=json", proxies, true, None),
    ] {
        let agent = MockAgent::answering(move |line| match line {
            _ if line.starts_with(PROBE) && !is_on => reply("500 Internal Server Error", OFF),
            _ if line.contains("/health/connect/") => reply("200 OK", in_mesh),
            _ if line.contains("/health/service/") => reply("200 OK", instances),
            _ => reply("200 OK", "[]"),
        });
        let printed = agent.invoke(&format!("drain db -reason=test {flags}"));
        assert_eq!((printed.code, printed.err.contains("mesh")), (0, remark.is_some()), "{flags}: {printed:?}");
        assert!(printed.err.contains(remark.unwrap_or_default()), "{flags}: {printed:?}");
    }
}

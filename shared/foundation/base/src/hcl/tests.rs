use std::collections::{BTreeMap, BTreeSet};

use proptest::prelude::*;
use serde_json::json;

use super::*;

fn tree(text: &str) -> Value {
    match parse(text) {
        Ok(map) => Value::Object(map),
        Err(error) => panic!("{text}: {error}"),
    }
}

#[test]
fn hcl_reads_as_the_same_settings_in_json() {
    let table = [
        ("", json!({})),
        ("\u{feff}a = 1", json!({"a": 1})),
        ("server = true\nnode_name = \"n1\"", json!({"server": true, "node_name": "n1"})),
        ("a = 1 b = 2, c { d = 3 } e = [1,\n 2,]", json!({"a": 1, "b": 2, "c": {"d": 3}, "e": [1, 2]})),
        ("ports { http = -1, dns = 0x1F8 }", json!({"ports": {"http": -1, "dns": 504}})),
        (
            "a = 0644 b = 1.5 c = 2e3 d = .5 e = -1.25E-2 f = 0",
            json!({"a": 420, "b": 1.5, "c": 2000.0, "d": 0.5, "e": -0.0125, "f": 0}),
        ),
        ("# one\na = 1 // two\n/* three\n b = 2 */ c = 3", json!({"a": 1, "c": 3})),
        ("# one\ra = 1 // two\rb = 2\r", json!({"a": 1, "b": 2})),
        ("\"quoted key\" = \"v\"", json!({"quoted key": "v"})),
        (r#"a = "tab\t quote\" back\\ \u00e9 \x41 \101 \U0001F600""#, json!({"a": "tab\t quote\" back\\ é A A 😀"})),
        (
            r#"a = "${node.attr["x"]} and {{ GetPrivateIP }}""#,
            json!({"a": "${node.attr[\"x\"]} and {{ GetPrivateIP }}"}),
        ),
        ("a = <<EOF\none\n  two\nEOF\nb = 1", json!({"a": "one\n  two\n", "b": 1})),
        ("a = <<-EOF\n    one\n      two\n    EOF\nb = 1", json!({"a": "one\n  two\n", "b": 1})),
        ("a = <<-EOF\n  one\n    EOF\n", json!({"a": "  one\n"})),
        ("a = <<EOF\r\none\r\nEOF\r\n", json!({"a": "one\r\n"})),
        ("a = [<<EOF\nx\nEOF\n, \"y\"]", json!({"a": ["x\n", "y"]})),
        ("a = <<EOF\nEOF", json!({"a": ""})),
        ("service \"web\" { port = 80 }", json!({"service": {"web": {"port": 80}}})),
        ("a \"b\" \"c\" {}", json!({"a": {"b": {"c": {}}}})),
        ("services { name = \"a\" }\nservices { name = \"b\" }", json!({"services": [{"name": "a"}, {"name": "b"}]})),
        ("c {}\nc {}\nc {}", json!({"c": [{}, {}, {}]})),
        ("c = [{ a = 1 }]\nc { a = 2 }\nc = [{ a = 3 }]", json!({"c": [{"a": 1}, {"a": 2}, {"a": 3}]})),
        ("c { a = 1 }\nC = [{ a = 2 }]", json!({"c": [{"a": 1}, {"a": 2}]})),
        ("a_b = [1]\na_b = [1]\nAB = [1]", json!({"a_b": [1]})),
        ("node_meta { a = 1 A = 2 }", json!({"node_meta": {"a": 1, "A": 2}})),
        (r#"{"Meta": [{"a_b": 1, "ab": 2}]}"#, json!({"Meta": [{"a_b": 1, "ab": 2}]})),
        (r#"{"ID": null, "id": "a", "Id": null, "c": {}, "c": {}}"#, json!({"id": "a", "c": {}})),
        ("a = [[1], [], [{ b = [true] }]]", json!({"a": [[1], [], [{"b": [true]}]]})),
        (" { \"a\": [1, null] } ", json!({"a": [1, null]})),
    ];
    for (text, expected) in table {
        assert_eq!(tree(text), expected, "{text}");
    }
}

#[test]
fn hcl_errors_have_a_position() {
    let table = [
        ("a = ", "1:5: expected a value, found the end of the file"),
        ("a", "1:2: \"a\": expected \"=\" or \"{\", found the end of the file"),
        ("a: 1", "1:2: unexpected \":\" (write \"key = value\")"),
        ("a = b", "1:5: unexpected \"b\" (write text in quotes: \"b\")"),
        ("\n\n  ports {\n http = 1", "3:9: this \"{\" is never closed"),
        ("a = [1, 2", "1:5: this \"[\" is never closed"),
        ("a = [1 2]", "1:8: expected \",\" or \"]\" in a list, found the number 2"),
        ("a = [,]", "1:6: expected a value, found \",\""),
        ("a = 1 }", "1:7: unexpected \"}\" (no block is open)"),
        ("a = \"é\" ß = ?", "1:13: unexpected '?'"),
        ("a = \"x\nb = 1", "1:5: this string spans several lines (use a heredoc, <<EOF)"),
        ("a = \"x", "1:5: unterminated string (close it with a quote)"),
        ("a = \"${x\"", "1:6: \"${\" without its \"}\""),
        (r#"a = "\q""#, "1:6: unknown escape (write \"\\\\\" for a backslash)"),
        (r#"a = "\ud800""#, "1:6: unknown escape"),
        (r#"a = "\xff""#, "1:5: the escapes of this string are not valid UTF-8"),
        ("a = <<EOF\nx\n", "1:5: unterminated heredoc (end it with a line that contains only \"EOF\")"),
        ("a = <<\nx\n", "1:5: a heredoc starts with a word at the end of the line"),
        ("a = <EOF", "1:5: unexpected \"<\""),
        ("/* x", "1:1: unterminated comment"),
        ("a = 089", "1:5: invalid number \"089\""),
        ("a = 0x", "1:5: invalid number \"0x\""),
        ("a = 10s", "1:5: invalid number \"10s\" (write text in quotes: \"10s\")"),
        ("a = 10.0.0.1", "1:5: invalid number \"10.0.0.1\" (write text in quotes: \"10.0.0.1\")"),
        ("a = 99999999999999999999", "1:5: invalid number \"99999999999999999999\""),
        ("a = 'x'", "1:5: unexpected \"'\" (use double quotes for strings)"),
        ("1 = 2", "1:1: expected the name of a setting, found the number 1"),
        ("a \"b\" = 1", "1:7: \"a\": expected \"=\" or \"{\", found \"=\""),
        ("{\"a\":\n x}", "2:2: not JSON: expected value"),
    ];
    for (text, expected) in table {
        let error = parse(text).expect_err(text).to_string();
        assert!(error.starts_with(expected), "{text}: {error}");
        assert!(!error.contains('\n'), "{text}: {error}");
    }
}

#[test]
fn a_key_that_is_repeated_with_another_value_is_refused() {
    for (text, position, first, second) in [
        ("a = 1\n\n a = 2", "3:2", "a", "a"),
        ("a = [\"x\"]\na = [\"y\"]", "2:1", "a", "a"),
        ("a = []\na = [\"y\"]", "2:1", "a", "a"),
        ("a {}\na = 1", "2:1", "a", "a"),
        ("acl { default_policy = 1\nDefaultPolicy = 2 }", "2:1", "default_policy", "DefaultPolicy"),
        ("s = [{}, { Action = 1\naction = 2 }]", "2:1", "Action", "action"),
        ("meta { a = 1\na = 2 }", "2:1", "a", "a"),
        ("tagged_addresses { meta { port = 1\nPort = 2 } }", "2:1", "port", "Port"),
        ("\u{feff}{\"a\": 1,\n\"é\": 1, \"\\u0061\": 2}", "2:9", "a", "a"),
        ("{\"acl\": {\"a\": 1},\n\"acl\": {\"b\": 1}\n}", "2:1", "acl", "acl"),
        ("{\"a\": 1, \"a\": null,\n\"A\": 2}", "2:1", "a", "A"),
    ] {
        let expected = format!("{position}: {second:?} repeats {first:?} of line 1 with another value (remove one)");
        assert_eq!(parse(text).expect_err(text).to_string(), expected);
    }

    let commented = parse_commented_json("/* é\n */ {\"a\": 1, // one\n\"a\": 2,}").unwrap_err();
    assert_eq!((commented.line, commented.column), (3, 1));
    let request = parse_request(b"[{\"Local\": true,\n \"local\": false}]").unwrap_err().to_string();
    assert_eq!(request, r#""local" repeats "Local" of line 1 with another value (remove one) at line 2 column 2"#);
}

#[test]
fn below_the_config_of_a_proxy_only_identical_keys_repeat() {
    for (template, is_opaque) in [
        (r#"{"Config": {"x": [{KEYS}]}, "Kind": "proxy-defaults"}"#, true),
        (r#"{"Proxy": {"Config": {KEYS}}}"#, true),
        (r#"{"proxy": {"upstreams": [{"config": {"meta": {"x": {KEYS}}}}]}}"#, true),
        (r#"{"Kind": "proxy-defaults", KEYS}"#, false),
        (r#"{"Proxy": {"Upstreams": [{KEYS}]}}"#, false),
        (r#"{"Provider": "consul", "Config": {KEYS}}"#, false),
        (r#"{"Type": "jwt", "Config": {KEYS}}"#, false),
    ] {
        let is_accepted = |keys| parse(&template.replace("KEYS", keys)).is_ok();
        assert_eq!(is_accepted(r#""a_b": 1, "ab": 2"#), is_opaque, "{template}");
        assert!(!is_accepted(r#""ab": 1, "ab": 2"#), "{template}");
    }
}

#[test]
fn many_repetitions_take_linear_time() {
    let count = 200_000;
    assert_eq!(parse(&"a {}\n".repeat(count)).unwrap()["a"].as_array().unwrap().len(), count);
}

#[test]
fn depth_is_limited_whatever_makes_it() {
    let count = 100_000;
    for deep in ["a {".repeat(count), format!("a = {}", "[".repeat(count)), format!("a {} {{", "b ".repeat(count))] {
        parse(&deep).expect_err("too deep");
    }
    for deep in ["{\"a\":".repeat(count), format!("{{\"a\": {}", "[".repeat(count))] {
        Document::parse_leniently(&deep).expect_err("too deep");
    }
    let fits = format!("{}{}", "a {".repeat(DEPTH_MAX), "}".repeat(DEPTH_MAX));
    parse(&fits).expect("as deep as allowed");
}

/// Keeps one spelling of each key.
fn in_one_spelling(map: BTreeMap<String, Value>) -> Map<String, Value> {
    let mut seen = BTreeSet::new();
    map.into_iter().filter(|(key, _)| seen.insert(fold(key))).collect()
}

fn values() -> impl Strategy<Value = Value> {
    let leaf = prop_oneof![
        any::<bool>().prop_map(Value::from),
        any::<i64>().prop_map(Value::from),
        any::<u64>().prop_map(Value::from),
        prop::num::f64::NORMAL.prop_map(Value::from),
        ".*".prop_map(Value::from),
        prop::string::string_regex("[$ {}\"\\\\\n<EOF]*").expect("a regex").prop_map(Value::from),
    ];
    leaf.prop_recursive(5, 48, 6, |inner| {
        prop_oneof![
            prop::collection::vec(inner.clone(), 0..6).prop_map(Value::from),
            prop::collection::btree_map("[a-z_]{1,8}|.*", inner, 0..6)
                .prop_map(|map| Value::Object(in_one_spelling(map))),
        ]
    })
}

proptest! {
    #[test]
    fn no_text_panics(text in ".*") {
        let _ = parse(&text);
        let _ = Document::parse_leniently(&format!("{{\"a\": {text}"));
    }

    #[test]
    fn no_text_of_hcls_signs_panics(text in "([ab]|[0-9exX.+-]{1,4}|true|[={}\\[\\],\"\\\\<>#$]|//|/\\*|\\*/|<<-?E\n|\\$\\{|\n| |E\n|é){0,40}") {
        if let Ok(map) = parse(&text) {
            let printed = Printed(&map).to_string();
            prop_assert_eq!(parse(&printed), Ok(map), "{}", printed);
        }
    }

    #[test]
    fn hcl_round_trip(map in prop::collection::btree_map("[a-z_]{1,8}|.*", values(), 0..6)) {
        let map = in_one_spelling(map);
        let printed = Printed(&map).to_string();
        prop_assert_eq!(parse(&printed), Ok(map), "{}", printed);
    }
}

#[test]
fn errors_quote_no_secrets() {
    for text in [
        "acl { tokens { default = hidden } }",
        "acl_token = 7hidden",
        "auto_config { invitation = hidden }",
        r#"encrypt "a" = hidden"#,
        "node_name = hidden70-aaaa-4bbb-8ccc-0123456789ab",
        "hidden70-aaaa-4bbb-8ccc-0123456789ab",
    ] {
        let error = parse(text).unwrap_err().to_string();
        assert!(!error.contains("hidden"), "{text}: {error}");
    }
    assert!(parse("datacenter = east").unwrap_err().problem.ends_with(r#"(write text in quotes: "east")"#));
}

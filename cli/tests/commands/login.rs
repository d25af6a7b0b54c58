//! `lictor login` and `lictor logout`: their requests, and that the secret is written only to the token file.

use std::{fs, os::unix::fs::PermissionsExt};

use crate::mock_agent::{CommandOutput, LICTOR, MockAgent, command, reply};

const SILENCE: CommandOutput = CommandOutput { code: 0, out: String::new(), err: String::new() };

#[test]
fn a_login_puts_the_secret_into_a_file_of_ones_own() {
    let directory = tempfile::tempdir().unwrap();
    let bearer = directory.path().join("jwt");
    let sink = directory.path().join("token");
    fs::write(&bearer, "header.claims.signature\n").unwrap();
    let agent =
        MockAgent::new(&[("/v1/acl/login", r#"{"AccessorID":"a","SecretID":"secret-1"}"#), ("/v1/acl/logout", "")]);
    let files = format!("-bearer-token-file={} -token-sink-file={}", bearer.display(), sink.display());
    assert_eq!(agent.invoke(&format!("login -method=builds -meta=job=42 {files}")), SILENCE);
    assert_eq!(fs::read_to_string(&sink).unwrap(), "secret-1");
    assert_eq!(fs::metadata(&sink).unwrap().permissions().mode() & 0o777, 0o600);
    assert_eq!(agent.invoke(&format!("logout -token-file={}", sink.display())), SILENCE);
    let body = r#"{"AuthMethod":"builds","BearerToken":"header.claims.signature","Meta":{"job":"42"}}"#;
    assert_eq!(agent.asked(), [format!("POST /v1/acl/login {body}"), "POST /v1/acl/logout".into()]);
}

#[test]
fn an_old_token_or_none_in_its_file_yet_prevents_no_login() {
    let directory = tempfile::tempdir().unwrap();
    let path = |name: &str| directory.path().join(name).display().to_string();
    fs::write(path("jwt"), "a.b.c").unwrap();
    let agent = MockAgent::new(&[("", r#"{"AccessorID":"a","SecretID":"secret-1"}"#)]);
    let files = [format!("-bearer-token-file={}", path("jwt")), format!("-token-sink-file={}", path("token"))];
    let mut login = command(LICTOR, &["login", "-method=builds", &files[0], &files[1]], &agent.address.to_string());
    let output = login.env("CONSUL_HTTP_TOKEN_FILE", path("token")).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    assert_eq!(fs::read_to_string(path("token")).unwrap(), "secret-1");
}

#[test]
fn invalid_options_fail_before_a_token_is_created() {
    let directory = tempfile::tempdir().unwrap();
    let path = |name: &str| directory.path().join(name).display().to_string();
    fs::write(path("jwt"), "a.b.c").unwrap();
    fs::write(path("empty"), "\n").unwrap();
    let agent = MockAgent::new(&[("", r#"{"SecretID":"secret-1"}"#)]);
    for (line, err) in [
        ("login".into(), "Missing required '-method' flag".into()),
        ("login -method=a".into(), "Missing required '-token-sink-file' flag".into()),
        ("login -method=a -token-sink-file=t".into(), "Missing required '-bearer-token-file' flag".into()),
        (
            format!("login -method=a -token-sink-file=t -bearer-token-file={}", path("empty")),
            format!("-bearer-token-file: {:?} is empty", path("empty")),
        ),
        (
            format!("login -method=a -bearer-token-file={} -token-sink-file={}/t", path("jwt"), path("jwt")),
            format!("-token-sink-file: cannot write \"{}/t\": ", path("jwt")),
        ),
        ("logout".into(), "Logout deletes the token of a login: give it with ".into()),
    ] {
        let printed = agent.invoke(&line);
        assert!(
            printed.code == 1 && printed.err.starts_with(&err) && printed.err.lines().count() == 1,
            "{line}: {printed:?}"
        );
    }
    assert!(agent.asked().is_empty());
}

#[test]
fn a_refused_login_says_why_that_can_be_and_leaves_the_file() {
    let directory = tempfile::tempdir().unwrap();
    let bearer = directory.path().join("jwt");
    let sink = directory.path().join("token");
    fs::write(&bearer, "header.claims.signature").unwrap();
    fs::write(&sink, "old").unwrap();
    let agent = MockAgent::answering(|_| reply("403 Forbidden", "Permission denied"));
    let files = format!("-bearer-token-file={} -token-sink-file={}", bearer.display(), sink.display());
    let printed = agent.invoke(&format!("login -method=builds {files}"));
    assert!(
        printed.code == 1 && printed.err.starts_with("Error logging in: Permission denied. The auth method"),
        "{printed:?}"
    );
    assert!(printed.err.lines().count() == 1 && !printed.err.contains("header."), "{printed:?}");
    assert_eq!(fs::read_to_string(&sink).unwrap(), "old");
    assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 2);
}

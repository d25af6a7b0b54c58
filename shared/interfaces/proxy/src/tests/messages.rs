//! The bytes of HTTP/1 messages.

use super::*;

#[tokio::test]
async fn targets_and_the_case_of_headers_stay() {
    let setup = Setup::start().await;
    let listener = setup.instance("web", false).await;
    let mut client = setup.client("").await;
    for (sent, expected) in [
        ("/a", "/a"),
        (r#"/?q={"a":1}"#, r#"/?q={"a":1}"#),
        ("/<`é`>%22_#part", "/<`é`>%22_"),
        ("/Ã©", "/Ã©"),
        ("http://web:80?<", "/?<"),
    ] {
        client
            .send(&format!("POST {sent} HTTP/1.1\nHost: web\nSOAPAction: <\napi_key: b\nContent-Length: 3\n\n<\n"))
            .await;
        let mut instance = Wire::accept(&listener).await;
        let request = instance.until("\n\n<\n").await.unwrap();
        assert_has(&request, &[&format!("POST {expected} HTTP/1.1\n"), "SOAPAction: <", "api_key: b"]);
        instance.send("HTTP/1.1 200 Fine\nETag: 1\nConnection: close\nContent-Length: 0\n\n").await;
        assert_has(&client.head().await, &["200 Fine", "ETag: 1"]);
    }
    assert_has(&setup.client("GET http://w<b/ HTTP/1.1\n\n").await.head().await, &[" 400 "]);
}

#[tokio::test]
async fn responses_that_pass_a_check_pass_the_proxy() {
    let setup = Setup::start().await;
    let listener = setup.instance("web", false).await;
    for (response, expected) in [
        ("HTTP/1.1 200 OK\nA: b\n c\n\nbody", "A: b c\n"),
        ("HTTP/1.1 200 OK\nA : b\n\nbody", "A: b\n"),
        ("HTTP/1.1  200 OK\nno header\n\nbody", "\n\nbody"),
        ("HTTP/1.0 200 OK\nTransfer-Encoding: chunked\n\n4\nbody\n0\n\n", "\n\nbody"),
        ("HTTP/1.1 200 OK\nContent-Le", " 502 "),
    ] {
        let mut client = setup.client("POST / HTTP/1.0\nHost: web\n\n").await;
        let mut instance = Wire::accept(&listener).await;
        instance.head().await;
        instance.send(response).await;
        drop(instance);
        assert_has(&client.rest().await.unwrap(), &[expected]);
    }
}

#[tokio::test]
async fn the_beginning_of_a_broken_response_arrives() {
    let setup = Setup::start().await;
    let listener = setup.instance("web", false).await;
    for _ in 0..20 {
        let mut client = setup.client("POST / HTTP/1.1\nHost: web\n\n").await;
        let mut instance = Wire::accept(&listener).await;
        instance.head().await;
        instance.send("HTTP/1.1 200 OK\nContent-Length: 8\n\nhalf").await;
        drop(instance);
        assert_has(&client.rest().await.unwrap(), &["200 OK", "\n\nhalf"]);
    }
}

#[tokio::test]
async fn the_instance_decides_about_an_expectation() {
    let setup = Setup::start().await;
    let listener = setup.instance("web", false).await;
    let begin = async || {
        let mut client = setup.client("PUT / HTTP/1.1\nHost: web\nExpect: 100-continue\nContent-Length: 3\n\n").await;
        let mut instance = Wire::accept(&listener).await;
        assert_has(&instance.head().await, &["Expect: 100-continue"]);
        assert!(client.is_quiet().await);
        (client, instance)
    };

    let (mut client, mut instance) = begin().await;
    instance.send("HTTP/1.1 401 Unauthorized\nContent-Length: 0\n\n").await;
    assert_has(&client.head().await, &[" 401 ", "Connection: close"]);

    // The instance approves, or the client loses its patience. Neither waits for the proxy's limit.
    for (from_instance, from_client) in [("HTTP/1.1 100 Continue\n\n", ""), ("", "a")] {
        let (mut client, mut instance) = begin().await;
        instance.send(from_instance).await;
        client.send(from_client).await;
        assert_has(&timeout(Duration::from_secs(4), client.head()).await.unwrap(), &[" 100 "]);
        client.send(&"a\n"[from_client.len()..]).await;
        assert_eq!(instance.until("\n").await.unwrap(), "a\n");
        instance.send("HTTP/1.1 201 Created\nConnection: close\n\n").await;
        assert_has(&client.head().await, &[" 201 "]);
    }

    let (mut client, _silent) = begin().await;
    assert_has(&client.head().await, &[" 100 "]);
}

#[tokio::test]
async fn a_refusal_reaches_a_client_that_reads_after_its_upload() {
    let setup = Setup::start().await;
    let listener = setup.instance("small", false).await;
    tokio::spawn(async move {
        let mut instance = Wire::accept(&listener).await;
        instance.head().await;
        instance.send("HTTP/1.1 413 Too Large\nContent-Length: 0\n\n").await;
    });
    for (host, status) in [("small", " 413 "), ("none", " 503 "), ("a\nHost: b", " 400 "), ("a\nno header", " 400 ")] {
        let mut client = setup.client(&format!("POST / HTTP/1.1\nHost: {host}\nContent-Length: 20000000\n\n")).await;
        soon(client.0.write_all(&vec![0; 20_000_000])).await.unwrap();
        assert_has(&client.head().await, &[status]);
    }
}

#[tokio::test]
async fn a_request_without_a_response_is_repeated_if_that_does_no_harm() {
    let setup = Setup::start().await;
    let listener = setup.instance("web", false).await;
    for (method, bytes, attempts) in [("GET", 2, 4), ("PUT", 60_000, 4), ("PUT", 70_000, 1), ("POST", 2, 1)] {
        let body = "x".repeat(bytes - 2) + "\n";
        let mut client =
            setup.client(&format!("{method} / HTTP/1.1\nHost: web\nContent-Length: {bytes}\n\n{body}")).await;
        for _ in 0..attempts {
            Wire::accept(&listener).await.until(&format!("\n\n{body}")).await.unwrap();
        }
        assert_has(&client.head().await, &[" 502 "]);
    }
}

#[tokio::test]
async fn other_sites_are_refused_unless_a_setting_allows_them() {
    let mut setup = Setup::start().await;
    for allows_cross_site in [false, true] {
        setup.settings.allows_cross_site = allows_cross_site;
        setup.reload();
        for (target, agent, header, is_cross_site) in [
            ("/", "Mozilla/5.0", "Sec-Fetch-Site: cross-site", true),
            ("http://web/", "Mozilla/5.0", "Referer: http://other/web", true),
            ("http://web/", "Mozilla/5.0", "Referer: http://web/page", false),
            ("http://web/", "Wget", "Referer: http://other/", false),
            ("/", "Mozilla/5.0", "Referer: http://shop.example/", false),
        ] {
            let request = format!("GET {target} HTTP/1.1\nHost: web\nUser-Agent: {agent}\n{header}\n\n");
            let status = if is_cross_site && !allows_cross_site { " 403 " } else { " 503 " };
            assert!(setup.client(&request).await.head().await.contains(status), "{request}");
        }
    }
}

#[tokio::test]
async fn each_request_of_a_connection_goes_to_its_own_host() {
    let setup = Setup::start().await;
    let web = setup.instance("web", false).await;
    let api = setup.instance("api", false).await;
    let mut client = setup.client("").await;
    for (host, listener) in [("web", &web), ("web", &web), ("api", &api), ("web", &web)] {
        client.send(&format!("GET / HTTP/1.1\nHost: {host}\n\n")).await;
        let mut instance = Wire::accept(listener).await;
        assert_has(&instance.head().await, &[&format!("Host: {host}")]);
        instance.send("HTTP/1.1 204 No Content\nConnection: close\n\n").await;
        assert_has(&client.head().await, &[" 204 "]);
    }
}

#[tokio::test]
async fn an_aborted_upload_ends_at_an_instance_that_does_not_read() {
    let setup = Setup::start().await;
    let listener = setup.instance("web", false).await;
    let mut client = setup.client("POST / HTTP/1.1\nHost: web\nContent-Length: 9000000000\n\n").await;
    let instance = accept(&listener).await;

    let piece = "x".repeat(1 << 20);
    while tokio::time::timeout(Duration::from_secs(1), client.send(&piece)).await.is_ok() {}
    client.reset();
    let ended = async {
        while instance.peer_addr().is_ok() {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    soon(ended).await;
}

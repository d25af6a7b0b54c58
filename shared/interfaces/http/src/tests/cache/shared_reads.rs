//! Concurrent reads that a sidecar forwards to a server.

use futures_util::future::join_all;
use lictor_acl::Credential;
use lictor_backend::Fetch;

use super::{
    kv::{server, sidecar},
    *,
};
use crate::cache::shared_reads::SharedRead;

const PATH: &str = "/v1/kv/a?raw";

/// Starts these reads, each a path and a token, at the same time. Returns the bodies and the number of forwarded requests.
async fn read_together(sidecar: &TestServer, reads: &[(&str, &str)]) -> (Vec<Bytes>, usize) {
    let interface = HttpInterface::new(sidecar.context.clone(), sidecar.tasks.stopping());
    let before = sidecar.backend.fetches().len();
    let read = async |(path, token): &(&str, &str)| {
        let answer = interface.read(path, Credential::new(token)).await;
        answer.into_response(false).into_body().collect().await.unwrap().to_bytes()
    };
    (join_all(reads.iter().map(read)).await, sidecar.backend.fetches().len() - before)
}

/// Keeps a read in progress. Its requests are recognized by their time limit of zero.
fn hold(sidecar: &TestServer, path: &str, token: &str) -> SharedRead {
    let token = Credential::new(token);
    let any_server = path.contains("stale");
    let fetch = Fetch { method: "GET".into(), path_and_query: path.into(), token, any_server, ..Fetch::default() };
    let endpoint = route::table().position(|endpoint| endpoint == (Method::GET, "/v1/kv/*")).unwrap();
    sidecar.context.shared_reads.join_or_start(&sidecar.context.backend, endpoint, fetch)
}

#[tokio::test]
async fn identical_reads_share_a_request() {
    let server = server().await;
    server.send(Method::PUT, PATH, "1").await;
    let sidecar = sidecar(&server).await;
    let others = [(PATH, "secret"), (PATH, "other secret"), ("/v1/kv/a?raw&consistent", "secret")];
    assert_eq!(read_together(&sidecar, &others).await, (vec!["1".into(); 3], 3));
    assert!(sidecar.context.shared_reads.is_empty());
    assert_eq!(read_together(&sidecar, &[(PATH, "secret"); 50]).await, (vec!["1".into(); 50], 1));
}

#[tokio::test]
async fn streamed_response_is_requested_once_for_each_caller() {
    let server = server().await;
    let value = "x".repeat(1000);
    server.send(Method::PUT, PATH, &value).await;
    let sidecar = sidecar(&server).await;
    for callers in [1, 5] {
        let expected = (vec![value.clone().into(); callers], callers);
        assert_eq!(read_together(&sidecar, &vec![(PATH, ""); callers]).await, expected);
    }
}

#[tokio::test]
async fn joined_read_has_the_callers_token_and_the_current_value() {
    let server = server().await;
    let sidecar = sidecar(&server).await;
    let with_token = "/v1/kv/a?raw&token=own";
    let encoded = "/v1/kv/a?raw&%74oken=own";
    let _held = [hold(&sidecar, PATH, "secret"), hold(&sidecar, with_token, ""), hold(&sidecar, encoded, "")];
    let reads = [
        (PATH, "secret", "secret", true),
        (PATH, "own", "own", false),
        (PATH, "", "", false),
        (with_token, "", "own", false),
        (encoded, "", "own", false),
    ];
    for (value, (path, header, token, joins)) in reads.repeat(2).into_iter().enumerate() {
        server.send(Method::PUT, PATH, &value.to_string()).await;
        let reply = sidecar.send_with(Method::GET, path, "", &[("x-consul-token", header)]).await;
        assert_eq!(reply.body, value.to_string());
        let sent = sidecar.backend.fetches().pop().unwrap();
        assert_eq!((sent.token.expose(), sent.limit.is_zero()), (token, joins), "{path} with {header:?}");
    }
}

#[tokio::test]
async fn reads_that_a_copy_may_answer_reach_their_handler() {
    let sidecar = sidecar(&server().await).await;
    for (path, skips_handler) in [(PATH, true), ("/v1/kv/a?stale", false), ("/v1/health/service/a", false)] {
        let _held = hold(&sidecar, path, "");
        assert_eq!(
            sidecar.context.shared_reads.join_key_read(path, Credential::none).is_some(),
            skips_handler,
            "{path}"
        );
    }
}

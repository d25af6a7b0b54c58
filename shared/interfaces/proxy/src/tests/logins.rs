//! Logins that belong to a connection.

use super::*;

const OK: &str = "HTTP/1.1 200 OK\nContent-Length: 0\n\n";
const LAST: &str = "HTTP/1.1 200 OK\nContent-Length: 0\nConnection: close\n\n";
/// Enough requests to give each of two instances its turn.
const TURNS: usize = 4;

/// Returns the connection on which the request has arrived, at either instance.
async fn first_request(listeners: &[TcpListener; 2], response: &str) -> Wire {
    let mut instance = tokio::select! {
        instance = Wire::accept(&listeners[0]) => instance,
        instance = Wire::accept(&listeners[1]) => instance,
    };
    instance.head().await;
    instance.send(response).await;
    instance
}

#[tokio::test]
async fn a_connection_with_a_login_serves_one_client_and_ends_with_it() {
    for scheme in ["NTLM", "negotiate"] {
        let setup = Setup::start().await;
        let listeners = [setup.instance("web", false).await, setup.instance("other", false).await];
        {
            let mut services = setup.registry.0.lock();
            let other = services.remove("other").unwrap();
            services.get_mut("web").unwrap().targets.extend(other.targets);
        }
        let mut owner = setup.client(&format!("GET / HTTP/1.1\nHost: web\nAuthorization: {scheme} abc\n\n")).await;
        let mut logged_in = first_request(&listeners, OK).await;
        owner.head().await;

        for _ in 0..TURNS {
            let mut other = setup.client("GET /other HTTP/1.1\nHost: web\n\n").await;
            first_request(&listeners, LAST).await;
            other.head().await;
        }
        for _ in 0..TURNS {
            owner.send("GET /own HTTP/1.1\nHost: web\n\n").await;
            assert_has(&logged_in.head().await, &["GET /own "]);
            logged_in.send(OK).await;
            owner.head().await;
        }

        drop(owner);
        assert_eq!(logged_in.rest().await.as_deref(), Ok(""));
    }
}

#[tokio::test]
async fn a_login_does_not_keep_an_instance_that_is_no_longer_served() {
    let setup = Setup::start().await;
    let former = setup.instance("web", false).await;
    let mut owner = setup.client("GET / HTTP/1.1\nHost: web\nAuthorization: NTLM abc\n\n").await;
    let mut logged_in = Wire::accept(&former).await;
    logged_in.head().await;
    logged_in.send(OK).await;
    owner.head().await;

    setup.registry.0.lock().remove("web");
    let successor = setup.instance("web", false).await;
    let until_successor = async {
        loop {
            owner.send("GET / HTTP/1.1\nHost: web\n\n").await;
            tokio::select! {
                _ = accept(&successor) => return,
                _ = logged_in.head() => logged_in.send(OK).await,
            }
            owner.head().await;
        }
    };
    soon(until_successor).await;
}

//! Checks of odd but real endpoints. `table` has the endpoints with their results, `server` imitates them on loopback,
//! and `certificates` has their TLS.

mod certificates;
mod server;
mod table;

use std::time::Duration;

use lictor_net::outbound::Outbound;
use lictor_registry::model::{CheckDefinition, Status};

use self::{
    certificates::{Certificate, Certificates, Handshake},
    server::Habit,
};
use super::probe;

/// The timeout of a check that should end immediately.
const PATIENCE: Duration = Duration::from_secs(30);

/// An endpoint, its check, and the result. In all texts, `ADDRESS` and `PORT` stand for those of the server.
#[derive(Clone)]
struct Endpoint {
    name: &'static str,
    /// Parts of requests and their responses. The first part that a request contains selects the response; none: 400.
    routes: Vec<(&'static str, Vec<u8>)>,
    habit: Habit,
    tls: Option<(Certificate, Handshake)>,
    check: CheckDefinition,
    status: Status,
    /// The end of the check's output.
    output: &'static str,
}

impl Endpoint {
    /// An endpoint without routes, whose check passes with the body `ok`.
    fn new(name: &'static str) -> Self {
        let check = CheckDefinition { http: "http://ADDRESS/".into(), timeout: PATIENCE, ..CheckDefinition::default() };
        let habit = Habit::Closes;
        Self { name, routes: Vec::new(), habit, tls: None, check, status: Status::Passing, output: "Output: ok" }
    }

    fn route(mut self, part: &'static str, response: impl Into<Vec<u8>>) -> Self {
        self.routes.push((part, response.into()));
        self
    }

    fn habit(self, habit: Habit) -> Self {
        Self { habit, ..self }
    }

    fn tls(self, certificate: Certificate, handshake: Handshake) -> Self {
        Self { tls: Some((certificate, handshake)), ..self.url("https://ADDRESS/") }
    }

    fn check(mut self, change: impl FnOnce(&mut CheckDefinition)) -> Self {
        change(&mut self.check);
        self
    }

    fn url(self, url: &str) -> Self {
        self.check(|check| check.http = url.into())
    }

    fn method(self, method: &str) -> Self {
        self.check(|check| check.method = method.into())
    }

    fn body(self, body: &str) -> Self {
        self.check(|check| check.body = body.into())
    }

    fn header(self, name: &str, value: &str) -> Self {
        self.check(|check| check.header.entry(name.into()).or_default().push(value.into()))
    }

    fn server_name(self, name: &str) -> Self {
        self.check(|check| check.tls_server_name = name.into())
    }

    fn skip_verify(self) -> Self {
        self.check(|check| check.tls_skip_verify = true)
    }

    fn gives(self, status: Status, output: &'static str) -> Self {
        Self { status, output, ..self }
    }
}

#[tokio::test]
async fn odd_endpoints_have_their_results() {
    let certificates = Certificates::new();
    let outbound = Outbound::trusting(certificates.roots());
    let mut wrong = Vec::new();

    for endpoint in table::endpoints() {
        let check = server::start(&endpoint, &certificates).await;
        // The second run finds whatever the first has left behind.
        for run in 1..=2 {
            let (status, output) = probe(&check, false, check.timeout, &outbound, &super::BodySearch::default()).await;
            if status != endpoint.status || !output.ends_with(endpoint.output) {
                wrong.push(format!("{}, run {run}: {status:?} {output:.300}", endpoint.name));
            }
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}

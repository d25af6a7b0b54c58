//! A mock agent for `/v1/health/service/NAME` with configurable responses
//! and blocking queries. It keeps its port when it is stopped and restarted.

use std::{
    net::SocketAddr,
    sync::{Arc, Mutex},
    time::{Duration, Instant},
};

use bytes::Bytes;
use http_body_util::Full;
use hyper::{Request, Response, body::Incoming, server::conn::http1, service::service_fn};
use hyper_util::rt::TokioIo;
use lictor_test_support::ReservedPort;
use tokio::{
    net::TcpListener,
    sync::watch,
    task::{JoinHandle, JoinSet},
};

/// The agent's response.
#[derive(Clone, Debug)]
pub struct Answer {
    pub status: u16,
    pub index: u64,
    pub body: String,
    /// Whether a query with the current index blocks.
    pub holds: bool,
}

impl Answer {
    /// The response of a real agent. Every second host has its address in the node, the others in the service.
    pub fn hosts(index: u64, hosts: &[SocketAddr]) -> Self {
        let entries = hosts.iter().enumerate().map(|(number, host)| {
            let (node, service) = if number % 2 == 0 {
                ("192.0.2.1".into(), host.ip().to_string())
            } else {
                (host.ip().to_string(), String::new())
            };
            serde_json::json!({
                "Node": {"Node": "h", "Address": node},
                "Service": {"ID": host.to_string(), "Address": service, "Port": host.port()},
                "Checks": [],
            })
        });
        Self { status: 200, index, body: serde_json::Value::from_iter(entries).to_string(), holds: true }
    }
}

/// The received queries, with their times.
type Queries = Arc<Mutex<Vec<(Instant, String)>>>;

pub struct Agent {
    pub address: SocketAddr,
    _port: ReservedPort,
    answer: watch::Sender<Answer>,
    queries: Queries,
    serving: Option<JoinHandle<()>>,
}

impl Agent {
    pub async fn start(answer: Answer) -> Self {
        let port = ReservedPort::free();
        let answer = watch::Sender::new(answer);
        let mut agent = Self { address: port.address, _port: port, answer, queries: Queries::default(), serving: None };
        agent.start_again().await;
        agent
    }

    /// Changes the response and wakes blocking queries.
    pub fn set(&self, answer: Answer) {
        self.answer.send_replace(answer);
    }

    pub fn queries(&self) -> Vec<(Instant, String)> {
        self.queries.lock().unwrap().clone()
    }

    /// Closes the listener and every connection.
    pub async fn stop(&mut self) {
        let serving = self.serving.take().unwrap();
        serving.abort();
        assert!(serving.await.unwrap_err().is_cancelled());
    }

    pub async fn start_again(&mut self) {
        let listener = TcpListener::bind(self.address).await.unwrap();
        let answer = self.answer.clone();
        let queries = Arc::clone(&self.queries);
        self.serving = Some(tokio::spawn(async move {
            let mut connections = JoinSet::new();
            loop {
                let (stream, _) = listener.accept().await.unwrap();
                let answer = answer.clone();
                let queries = Arc::clone(&queries);
                let service = service_fn(move |request| respond(request, answer.subscribe(), Arc::clone(&queries)));
                connections.spawn(http1::Builder::new().serve_connection(TokioIo::new(stream), service));
            }
        }));
    }
}

async fn respond(
    request: Request<Incoming>,
    mut answer: watch::Receiver<Answer>,
    queries: Queries,
) -> Result<Response<Full<Bytes>>, !> {
    let query = request.uri().to_string();
    queries.lock().unwrap().push((Instant::now(), query.clone()));
    let index = query.split_once("index=").unwrap().1.split('&').next().unwrap().parse::<u64>().unwrap();
    // As in Consul, a query with another index than the current one returns immediately.
    let changed = answer.wait_for(|answer| !answer.holds || answer.index != index);
    let answer = match tokio::time::timeout(Duration::from_secs(30), changed).await {
        Ok(answer) => answer.unwrap().clone(),
        Err(_) => panic!("no test takes that long"),
    };
    let response = Response::builder().status(answer.status).header("X-Consul-Index", answer.index);
    Ok(response.body(Full::from(answer.body)).unwrap())
}

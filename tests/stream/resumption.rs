//! Tests the answer of a lagging server to a watcher that resumes.

use futures_util::StreamExt;
use lictor_proto::{
    client::PROTOCOL_VERSION,
    internal::{Resumption, WatchRequest, registry_server::Registry, watch_event::Event},
};
use lictor_registry::{
    lineage::{EpochId, Position},
    model::Index,
};
use tonic::{Code, Request};

use crate::registry::{Log, Server};

#[tokio::test]
async fn a_server_without_a_state_or_a_leader_confirms_no_epoch() {
    let server = Server::start(&Log::new(&[1, 2, 3]), 8).await;
    let service = server.store.service(&server.tasks);
    // Without epochs, as in a file of 0.1.0, a common server stands for the lineage.
    for (epoch, expected) in [(Some(EpochId::derive(&[1])), Err(Code::Unavailable)), (None, Ok(Resumption::Continued))]
    {
        let request = WatchRequest {
            node: "n".into(),
            datacenter: "dc1".into(),
            protocol_version: PROTOCOL_VERSION,
            server_ids: vec![1],
            position: Some(Position { epoch, index: Index(5) }.into()),
            ..WatchRequest::default()
        };
        let answer = match service.watch(Request::new(request)).await {
            Ok(stream) => match stream.into_inner().next().await.unwrap().unwrap().event {
                Some(Event::Heartbeat(heartbeat)) => Ok(heartbeat.resumption()),
                event => panic!("{event:?}"),
            },
            Err(status) => Err(status.code()),
        };
        assert_eq!(answer, expected, "{epoch:?}");
    }
}

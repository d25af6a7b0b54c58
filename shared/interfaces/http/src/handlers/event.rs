//! `/v1/event/...`: user events, which are spread by gossip.
//!
//! A blocking query for the list waits for a new event on this node. As in Consul, its index is derived from the last
//! event's ID, and the query waits while the caller already has this index.

use std::sync::Arc;

use lictor_gossip::UserEvent;

use crate::{
    Context, Failure,
    answer::Answer,
    json::event::EventRow,
    params::Options,
    read::{INDEX, Rows, with_jitter},
    route::{Request, reauthorize},
};

pub(crate) async fn fire(context: &Context, request: &Request) -> Result<Answer, Failure> {
    let name = request.required_parameter("Missing name")?;
    let filter = |name: &str| request.query.get(name).unwrap_or_default().to_string();
    let event = UserEvent {
        name: name.to_string(),
        payload: request.body.to_vec(),
        node_filter: filter("node"),
        service_filter: filter("service"),
        tag_filter: filter("tag"),
        ..UserEvent::default()
    };
    let fired = context.events.fire(event).map_err(|error| Failure::Rejected(error.to_string()))?;
    Ok(request.json_answer(&EventRow::new(&fired).fired()))
}

pub(crate) async fn list(context: &Context, request: &Request) -> Result<Answer, Failure> {
    let mut rows = Rows::for_request(request, None)?;
    let options = Options::parse(&request.query)?;
    let name = request.query.filled("name");

    let mut changes = context.events.changes();
    let access = context.authority.changes_of(&request.token);
    let time_out = tokio::time::sleep(with_jitter(options.wait));
    tokio::pin!(time_out);
    let mut waits = true;
    loop {
        changes.borrow_and_update();
        let revoked = access.next();
        rows.caller = reauthorize(context, request).await?;
        let mut events = context.events.recent();
        events.retain(|event| name.is_none_or(|name| event.name == name));
        let index = index_of(&events);
        if !waits || index != options.index.0 {
            let listed = rows.list(events.iter().map(|event| EventRow::new(event)));
            return Ok(rows.mark_filtered(listed).with_header(INDEX, index));
        }

        tokio::select! {
            changed = changes.changed() => waits = changed.is_ok(),
            () = revoked => {}
            () = &mut time_out => waits = false,
            () = request.stopping.cancelled() => waits = false,
        }
    }
}

/// The exclusive or of both halves of the last event's ID. Never 0, so that a client can wait for the first event.
fn index_of(events: &[Arc<UserEvent>]) -> u64 {
    let of_last = events.last().map(|last| {
        let (upper, lower) = last.id.as_u64_pair();
        upper ^ lower
    });
    of_last.unwrap_or(1).max(1)
}

//! A watcher that does not read does not affect others, has a bounded queue and catches up as
//! soon as it reads again.

use lictor_registry::model::Status;

use super::{
    test_registry::{World, register},
    watcher::Watcher,
};

const CHANGES: u16 = 1000;

#[tokio::test(start_paused = true)]
async fn stalled_and_active_reader() {
    let mut world = World::new();
    world.apply(&register("n1", "web", "web", &[], 1, Status::Passing));
    let mut fast = Watcher::all_of("web");
    let mut slow = Watcher::all_of("web");
    fast.connect(&world).await;
    slow.connect(&world).await;
    fast.catch_up().await;
    fast.received_events();
    for port in 2..=CHANGES {
        world.apply(&register("n1", "web", "web", &[], port, Status::Passing));
        // Every change is sent immediately as one message, in order.
        assert!(fast.read().await, "change {port} was not sent");
        assert_eq!(fast.instances.values().next().unwrap().port, u32::from(port));
    }
    assert_eq!(fast.received_events(), vec!["delta"; usize::from(CHANGES) - 1]);
    // The slow watcher receives the missed changes as one delta.
    slow.catch_up().await;
    assert_eq!(slow.instances, fast.instances);
    let deltas = slow.received_events().into_iter().filter(|event| *event == "delta").count();
    assert!(deltas <= 2, "{deltas} deltas for a watcher that did not read");
}

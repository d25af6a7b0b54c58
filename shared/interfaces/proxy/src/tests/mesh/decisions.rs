//! Who may connect, and who may stay.

use super::*;

#[tokio::test]
async fn one_answer_serves_until_an_intention_changes() {
    let pair = Pair::start().await;
    let agent = &pair.db.agent;
    let before = agent.requests(AUTHORIZE);
    let mut open = Vec::new();
    for _ in 0..5 {
        open.push(pair.call().await.unwrap());
    }
    assert_eq!(agent.requests(AUTHORIZE), before);

    agent.allow(&["web", "cron"]);
    agent.wait_for_requests(AUTHORIZE, before + 1).await;
    for ends in &mut open {
        assert_open(ends).await;
    }
    assert_eq!(agent.requests(AUTHORIZE), before + 1);

    agent.allow(&["cron"]);
    for ends in open {
        assert_reset(ends).await;
    }
    assert!(pair.call().await.is_none());
}

#[tokio::test]
async fn an_answer_that_a_change_has_overtaken_is_not_kept() {
    let pair = Pair::start().await;
    let agent = &pair.db.agent;
    agent.allow(&[]);
    until(async || pair.call().await.is_none()).await;
    agent.decide(Some(&["web"]));
    pair.db.change(INTENTIONS, json!({})).await;

    let delay = agent.answers.write().await;
    let before = agent.requests(AUTHORIZE);
    let mut client = Wire::new(connect(pair.address()).await);
    agent.wait_for_requests(AUTHORIZE, before + 1).await;
    agent.decide(Some(&[]));
    pair.db.change(INTENTIONS, json!({})).await;
    drop(delay);

    assert_eq!(client.rest().await, Err(io::ErrorKind::ConnectionReset));
    assert!(pair.call().await.is_none());
}

#[tokio::test]
async fn without_the_intentions_each_connection_needs_an_answer() {
    let pair = Pair::start().await;
    let agent = &pair.db.agent;
    let mut open = pair.call().await.unwrap();
    agent.set(INTENTIONS, None);
    until(async || pair.db.has_problem(ProblemKind::Query)).await;

    assert!(pair.call().await.is_some());
    agent.decide(None);
    assert!(pair.call().await.is_none());
    agent.wait_for_requests(AUTHORIZE, agent.requests(AUTHORIZE) + 2).await;
    assert_open(&mut open).await;

    agent.decide(Some(&[]));
    assert_reset(open).await;
}

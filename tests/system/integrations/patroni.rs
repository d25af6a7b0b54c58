//! Patroni elects PostgreSQL's leader with a Lictor session and key, configured as in `third-party/patroni.yaml`. The
//! first member leads and another replicates it. When the leader is killed, the replica takes the lock in time and has
//! all committed data; the old leader then rejoins as a replica. A change of Lictor's own leader has no effect.

use std::time::Duration;

use lictor_tests::{
    agent::Agent,
    cluster::Cluster,
    patroni::{FAIL_OVER_LIMIT, Member, Programs, SCOPE, START_LIMIT},
    tier, wait,
};

/// Waits until the sidecar's DNS returns the leader's port. Patroni registers its members with their roles as tags.
fn wait_for_primary(agent: &Agent, member: &Member<'_>) {
    wait::until(&format!("DNS names {}", member.name), START_LIMIT, || {
        let ports = agent.dns().ports(&format!("primary.{SCOPE}.service.consul."))?;
        wait::ensure(ports == [member.port], || format!("{ports:?}"))
    });
}

#[tier(programs)]
#[test]
fn patroni_elects_fails_over_and_comes_back() {
    let Some(programs) = Programs::find() else { return };
    let mut cluster = Cluster::start(3, 2);
    let mut first = Member::new(&programs, "pg-1", &cluster.sidecars[0]);
    let mut second = Member::new(&programs, "pg-2", &cluster.sidecars[1]);
    first.start();
    first.wait_until("primary", START_LIMIT);
    first.sql("CREATE TABLE orders (name text)").unwrap();
    first.sql("INSERT INTO orders VALUES ('a')").unwrap();
    second.start();
    second.wait_until("replica", START_LIMIT);
    second.wait_for_orders("a");
    wait_for_primary(&cluster.sidecars[1], &first);

    let leader = cluster.leader();
    cluster.servers[leader].kill();
    // Longer than the session lives without renewals.
    wait::hold("the PostgreSQL leader stays the same while Lictor's changes", Duration::from_secs(25), || {
        first.is("primary")
    });
    cluster.servers[leader].start();
    first.sql("INSERT INTO orders VALUES ('b')").unwrap();
    second.wait_for_orders("a,b");

    first.kill();
    second.wait_until("primary", FAIL_OVER_LIMIT);
    // The new leader holds the lock shortly before PostgreSQL is promoted.
    wait::until("the heir takes an order", START_LIMIT, || second.sql("INSERT INTO orders VALUES ('c')"));
    wait_for_primary(&cluster.sidecars[0], &second);

    first.start();
    first.wait_until("replica", START_LIMIT);
    first.wait_for_orders("a,b,c");
    second.is("primary").unwrap();
}

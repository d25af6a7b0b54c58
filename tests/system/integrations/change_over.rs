//! PostgreSQL servers with Patroni change over from Consul to Lictor, one host after the other, as described in
//! `docs/src/guides/moving-from-consul.md`: never do two of them accept writes, and no committed row is lost.

use std::{
    collections::BTreeSet,
    sync::atomic::{AtomicBool, Ordering::Relaxed},
    thread,
    time::{Duration, Instant},
};

use lictor_tests::{
    mirror::Mirrored,
    patroni::{Database, FAIL_OVER_LIMIT, Member, Programs, SCOPE, START_LIMIT},
    stop::Stop,
    tier, wait,
};

/// Time between two orders.
const ORDER_EVERY: Duration = Duration::from_millis(100);

/// Sends orders to both servers until `stop` is set. Returns the accepted ones.
fn order(databases: [Database<'_>; 2], stop: &AtomicBool) -> BTreeSet<String> {
    let mut accepted = BTreeSet::new();
    let mut primary = None;
    for number in 0.. {
        if stop.load(Relaxed) {
            break;
        }
        for (at, database) in databases.iter().enumerate() {
            let order = format!("{number} to {}", database.name);
            let insert = format!("INSERT INTO orders VALUES ('{order}')");
            if database.sql(&insert).is_err() {
                continue;
            }
            accepted.insert(order);
            if primary.replace(at).is_some_and(|former| former != at) {
                let other = databases[1 - at].sql("INSERT INTO orders VALUES ('too late')");
                assert!(other.is_err(), "{number}: two servers accept orders");
            }
        }
        thread::sleep(ORDER_EVERY);
    }
    accepted
}

/// The orders that a server has.
fn orders(database: &Database<'_>) -> Result<BTreeSet<String>, String> {
    Ok(database.sql("SELECT name FROM orders")?.lines().map(str::to_owned).collect())
}

#[tier(programs)]
#[test]
fn patroni_never_has_two_primaries() {
    let Some(programs) = Programs::find() else { return };
    let mut mirrored = Mirrored::start();
    let mut hosts = [mirrored.host("host-1"), mirrored.host("host-2")];
    let mut first = Member::new(&programs, "pg-1", &hosts[0]);
    let mut second = Member::new(&programs, "pg-2", &hosts[1]);
    first.start();
    first.wait_until("primary", START_LIMIT);
    first.sql("CREATE TABLE orders (name text)").unwrap();
    second.start();
    second.wait_until("replica", START_LIMIT);
    second.wait_for_orders("");
    mirrored.mirror(&["-both"]);

    let stop = AtomicBool::new(false);
    let locks = format!("service/{SCOPE}/");
    let databases = [first.database(), second.database()];
    let accepted = thread::scope(|scope| {
        let running = Stop(&stop);
        let accepted = scope.spawn(|| order(databases, &stop));

        // The replica's host.
        mirrored.change_over(&mut hosts[1]);
        // The replica's session in Consul ends, and it has one in Lictor.
        let member = format!("/v1/kv/service/{SCOPE}/members/pg-2");
        wait::until("the replica is a member again", FAIL_OVER_LIMIT, || {
            let row = mirrored.lictor.http().json(&member)?;
            let session = row[0]["Session"].as_str().ok_or("no session")?;
            let session = mirrored.lictor.http().json(&format!("/v1/session/info/{session}"))?;
            wait::ensure(session[0]["Name"] == format!("{SCOPE}-pg-2"), || session.to_string())
        });
        second.wait_until("replica", START_LIMIT);
        first.wait_until("primary", START_LIMIT);

        let moved = scope.spawn(|| mirrored.command(&["move-locks", &locks, "-timeout=2m"]));
        let begun = Instant::now();
        first.stop();
        second.wait_until("primary", FAIL_OVER_LIMIT);
        eprintln!("the replica is the primary {:?} after the order to stop", begun.elapsed());
        // The key of the stopped member is free when its session ends.
        let output = moved.join().unwrap();
        assert!(output.status.success(), "{output:?}");

        // The former primary's host.
        mirrored.change_over(&mut hosts[0]);
        first.start();
        first.wait_until("replica", START_LIMIT);
        second.is("primary").unwrap();
        drop(running);
        accepted.join().unwrap()
    });
    let by_second = accepted.iter().filter(|order| order.ends_with("pg-2")).count();
    eprintln!("{} orders, {by_second} of them to the new primary", accepted.len());
    assert!(by_second > 0 && by_second < accepted.len(), "{accepted:?}");
    for database in &databases {
        wait::until(&format!("{} has all orders", database.name), START_LIMIT, || {
            let found = orders(database)?;
            wait::ensure(accepted.is_subset(&found), || format!("without {:?}", accepted.difference(&found)))
        });
    }
    wait::until("nothing depends on Consul", START_LIMIT, || {
        let output = mirrored.command(&["status", "-can-stop"]);
        wait::ensure(output.status.success(), || format!("{output:?}"))
    });
}

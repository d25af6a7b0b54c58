//! The steps that kill servers and start them again, while lookups run.

use std::time::Instant;

use lictor_api_client::members::Member;
use serde_json::json;

use super::{
    Demo,
    conditions::{QUESTION, all_alive, call_forwarded, common_leader, found_everywhere, get, has_node, passing, put},
    failure::{ConditionPending, Failure},
    lookups::Lookups,
    plan::SERVICE,
    report::seconds,
};

/// The node that is registered while there is no leader.
const WRITTEN_NODE: &str = "written-after-the-kill";
/// Number of successful lookups required before a server is killed.
const LOOKUPS_BEFORE: u64 = 100;
/// Number of lookups required without any server.
const LOOKUPS_WITHOUT_SERVERS: u64 = 1000;

/// Kills the leader and returns its name.
pub async fn leader_is_killed(demo: &mut Demo) -> Result<String, Failure> {
    demo.report.step("The leader is killed: lookups continue, writes recover")?;
    let leader =
        demo.wait_until("the leader is known", async |plan| common_leader(plan, plan.servers.iter()).await).await?;
    let lookups = start_lookups(demo, LOOKUPS_BEFORE).await?;

    demo.processes.kill(&leader).await?;
    let killed = Instant::now();
    demo.report.text(&format!("{leader} is killed (SIGKILL)"))?;
    let body = json!({ "Node": WRITTEN_NODE, "Address": "192.0.2.1" }).to_string();
    demo.wait_until("sidecar-1 accepts a write", async |plan| {
        put(&plan.sidecars[0], "/v1/catalog/register", body.clone()).await
    })
    .await?;
    let outage = seconds(killed.elapsed());
    demo.report.done(&format!("writes work again {outage} after the kill"))?;

    demo.wait_until("sidecar-2 has the written data, and the two remaining servers agree on a leader", async |plan| {
        has_node(&plan.sidecars[1], WRITTEN_NODE).await?;
        common_leader(plan, plan.servers.iter().filter(|server| server.name != leader)).await
    })
    .await?;
    demo.wait_until(&format!("sidecar-1 reports {leader} as failed"), async |plan| {
        let members: Vec<Member> = get(&plan.sidecars[0], "/v1/agent/members").await?;
        match members.iter().find(|member| member.name == leader) {
            Some(member) if member.status() == "failed" => Ok(()),
            member => {
                Err(ConditionPending::new(&plan.sidecars[0].name, member.map_or("unknown member", Member::status)))
            }
        }
    })
    .await?;

    let lookups = finish_lookups(demo, lookups).await?;
    demo.report.add_to_summary(format!("The leader was killed: writes worked again after {outage}; {lookups}."));
    Ok(leader)
}

pub async fn killed_server_returns(demo: &mut Demo, killed: &str) -> Result<(), Failure> {
    demo.report.step(&format!("{killed} restarts with its data directory"))?;
    let index = demo.plan.servers.iter().position(|server| server.name == killed).unwrap_or_default();
    demo.processes.start(killed, &demo.plan.agent_arguments(&demo.plan.servers[index]))?;
    demo.wait_until("it has the data written during its absence, and all members are alive", async |plan| {
        has_node(&plan.servers[index], WRITTEN_NODE).await?;
        common_leader(plan, plan.servers.iter()).await?;
        all_alive(plan, &plan.sidecars[0]).await
    })
    .await?;
    demo.report.done(&format!("{killed} has caught up"))?;
    Ok(())
}

pub async fn all_servers_are_killed(demo: &mut Demo) -> Result<(), Failure> {
    demo.report.step("All servers are killed: the sidecars keep answering")?;
    for server in &demo.plan.servers {
        demo.processes.kill(&server.name).await?;
        demo.report.text(&format!("{} is killed (SIGKILL)", server.name))?;
    }

    let lookups = start_lookups(demo, LOOKUPS_WITHOUT_SERVERS).await?;
    let transcript = demo.wait_until("DNS, HTTP and the service proxy still find the instances", async |plan| {
        found_everywhere(plan, plan.instances.iter()).await?;
        let entries = passing(&plan.sidecars[1]).await?;
        if entries.len() != plan.instances.len() {
            return Err(ConditionPending::new(&plan.sidecars[1].name, format!("{} instances pass", entries.len())));
        }
        let lines: String = entries.iter().map(|entry| format!("{entry}\n")).collect();
        Ok(format!("HTTP at sidecar-2:\n{lines}A call through sidecar-1:\n{}", call_forwarded(plan).await?))
    });
    let transcript = transcript.await?;
    demo.report.text(&transcript)?;

    let lookups = finish_lookups(demo, lookups).await?;
    demo.report.add_to_summary(format!("All servers were killed; {lookups}."));
    Ok(())
}

pub async fn instance_stops_without_servers(demo: &mut Demo) -> Result<(), Failure> {
    demo.report.step("hello-2 stops while no server runs: the other host learns it by gossip")?;
    let name = demo.plan.instances[1].name.clone();
    demo.processes.kill(&name).await?;
    let killed = Instant::now();
    demo.wait_until("the DNS of both sidecars returns only hello-1", async |plan| {
        found_everywhere(plan, plan.instances[..1].iter()).await
    })
    .await?;
    let delay = seconds(killed.elapsed());
    demo.report.text(&demo.processes.command(&demo.plan.sidecars[0], &["why", SERVICE]).await?)?;

    demo.processes.start(&name, &demo.plan.instances[1].arguments())?;
    demo.wait_until("it restarts, and the DNS of both sidecars returns both instances", async |plan| {
        found_everywhere(plan, plan.instances.iter()).await
    })
    .await?;
    demo.report.done(&format!("out of the DNS of each host after {delay}, and back, without any server"))?;
    Ok(())
}

pub async fn all_servers_return(demo: &mut Demo) -> Result<(), Failure> {
    demo.report.step("The servers restart with their data directories")?;
    for server in &demo.plan.servers {
        demo.processes.start(&server.name, &demo.plan.agent_arguments(server))?;
    }
    let leader = demo.wait_until("they elect a leader and have the data, and all members are alive", async |plan| {
        let leader = common_leader(plan, plan.servers.iter()).await?;
        for host in plan.hosts() {
            has_node(host, WRITTEN_NODE).await?;
            all_alive(plan, host).await?;
        }
        found_everywhere(plan, plan.instances.iter()).await?;
        Ok(leader)
    });
    let leader = leader.await?;
    demo.report.done(&format!("{leader} leads, and nothing was lost"))?;
    Ok(())
}

/// Starts lookups at both sidecars, and waits for this number of them.
async fn start_lookups(demo: &mut Demo, count: u64) -> Result<Lookups, Failure> {
    let lookups = Lookups::start(&demo.plan.sidecars, QUESTION);
    demo.wait_until("lookups run in the background, on both hosts", async |plan| match lookups.counts().total {
        total if total >= count => Ok(()),
        total => Err(ConditionPending::new(&plan.sidecars[0].name, format!("{total} lookups"))),
    })
    .await?;
    Ok(lookups)
}

/// Requires that no lookup has failed. Reports that, and returns the text.
async fn finish_lookups(demo: &mut Demo, lookups: Lookups) -> Result<String, Failure> {
    let counts = lookups.finish().await;
    if let Some(first) = counts.first_failure {
        return Err(Failure::Lookups { failed: counts.failed, total: counts.total, first });
    }
    let slowest = counts.slowest.as_secs_f64() * 1000.0;
    let lookups = format!("{} lookups in the meantime: none failed, the slowest took {slowest:.1} ms", counts.total);
    demo.report.done(&lookups)?;
    Ok(lookups)
}

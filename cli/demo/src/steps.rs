//! The steps of the demo, in order: each starts or stops something and checks the effect.
//!
//! Steps wait for conditions, not for fixed times, and check them as a user would: over HTTP and DNS.

use std::{fs, time::Instant};

use hickory_proto::rr::RecordType;
use lictor_api_client::members::{self, Member};
use serde_json::{Value, json};

use super::{
    Demo,
    conditions::{
        QUESTION, all_alive, call, call_forwarded, common_leader, found_everywhere, get, has_node, lookup, passing, put,
    },
    dns,
    failure::{ConditionPending, Failure},
    lookups::Lookups,
    plan::SERVICE,
    report::seconds,
};

/// The node that is registered while there is no leader.
const WRITTEN_NODE: &str = "written-after-the-kill";
/// Number of successful lookups required before the leader is killed.
const LOOKUPS_BEFORE: u64 = 100;

/// Runs all steps.
pub async fn run(demo: &mut Demo) -> Result<(), Failure> {
    servers_elect_a_leader(demo).await?;
    sidecars_join(demo).await?;
    instances_register(demo).await?;
    instances_are_found(demo).await?;
    stopped_instance_leaves(demo).await?;
    started_instance_returns(demo).await?;
    let killed = leader_is_killed(demo).await?;
    killed_server_returns(demo, &killed).await?;
    instance_is_drained(demo).await?;
    proxy_takes_turns(demo).await?;
    consumers_are_known(demo).await
}

async fn servers_elect_a_leader(demo: &mut Demo) -> Result<(), Failure> {
    demo.report.step("Three servers start and elect a leader")?;
    for server in &demo.plan.servers {
        demo.processes.start(&server.name, &demo.plan.agent_arguments(server))?;
    }
    let leader = demo
        .wait_until("all three report the same leader", async |plan| common_leader(plan, plan.servers.iter()).await)
        .await?;
    demo.report.done(&format!("{leader} leads"))?;
    Ok(())
}

async fn sidecars_join(demo: &mut Demo) -> Result<(), Failure> {
    demo.report.step("Two sidecars join")?;
    let first = &demo.plan.sidecars[0];
    let by_file = &demo.plan.instances[0];
    let file = first.config_directory().join("hello.json");
    fs::write(&file, by_file.file()).map_err(|source| Failure::File { path: file.clone(), source })?;
    for sidecar in &demo.plan.sidecars {
        demo.processes.start(&sidecar.name, &demo.plan.agent_arguments(sidecar))?;
    }

    let members = demo.wait_until("both report five alive members and five nodes", async |plan| {
        let mut members = Vec::new();
        for sidecar in &plan.sidecars {
            members = all_alive(plan, sidecar).await?;
            let nodes: Vec<Value> = get(sidecar, "/v1/catalog/nodes").await?;
            if nodes.len() != plan.hosts().count() {
                return Err(ConditionPending::new(&sidecar.name, format!("{} nodes in the catalog", nodes.len())));
            }
        }
        Ok(members)
    });
    let members = members.await?;
    demo.report.done("lictor members prints:")?;
    demo.report.text(&members::table(members))?;
    Ok(())
}

async fn instances_register(demo: &mut Demo) -> Result<(), Failure> {
    demo.report.step("Two instances of a service start: one registered by a file, one over HTTP")?;
    for instance in &demo.plan.instances {
        demo.processes.start(&instance.name, &instance.arguments())?;
    }
    demo.wait_until("both respond, and sidecar-2 has accepted the registration of hello-2", async |plan| {
        for instance in &plan.instances {
            call(instance).await?;
        }
        let sidecar = &plan.sidecars[1];
        let by_http = &plan.instances[1];
        put(sidecar, "/v1/agent/service/register", by_http.body()).await
    })
    .await?;
    demo.wait_until("the DNS of both sidecars returns both instances", async |plan| {
        found_everywhere(plan, plan.instances.iter()).await
    })
    .await?;
    demo.report.done("the DNS of each host returns both")?;
    Ok(())
}

async fn instances_are_found(demo: &mut Demo) -> Result<(), Failure> {
    demo.report.step("Clients find the instances")?;
    let transcript = demo.wait_until(
        "DNS at sidecar-1 and HTTP at sidecar-2 return the instances, and the instances respond",
        async |plan| {
            let addresses = lookup(&plan.sidecars[0], RecordType::A).await?;
            let services = lookup(&plan.sidecars[0], RecordType::SRV).await?;
            let mut text = format!("DNS at sidecar-1, A:\n{}", dns::lines(&addresses));
            text.push_str(&format!("DNS at sidecar-1, SRV:\n{}", dns::lines(&services)));
            text.push_str(&format!("HTTP at sidecar-2, /v1/health/service/{SERVICE}?passing:\n"));
            passing(&plan.sidecars[1]).await?.iter().for_each(|entry| text.push_str(&format!("{entry}\n")));
            text.push_str("One call to each:\n");
            for instance in &plan.instances {
                text.push_str(&call(instance).await?);
            }
            Ok(text)
        },
    );
    let transcript = transcript.await?;
    demo.report.text(&transcript)?;
    demo.report.done("DNS, HTTP and the instances agree")?;
    Ok(())
}

async fn stopped_instance_leaves(demo: &mut Demo) -> Result<(), Failure> {
    demo.report.step("hello-2 stops and disappears from lookups")?;
    let name = demo.plan.instances[1].name.clone();
    demo.processes.kill(&name).await?;
    demo.wait_until("its check fails, and the DNS of both sidecars returns only hello-1", async |plan| {
        found_everywhere(plan, plan.instances[..1].iter()).await
    })
    .await?;
    demo.report.text(&demo.processes.command(&demo.plan.sidecars[0], &["why", SERVICE]).await?)?;
    demo.report.done("removed from the DNS of each host; its check runs every second")?;
    Ok(())
}

async fn started_instance_returns(demo: &mut Demo) -> Result<(), Failure> {
    demo.report.step("hello-2 restarts and reappears")?;
    let instance = &demo.plan.instances[1];
    demo.processes.start(&instance.name, &instance.arguments())?;
    demo.wait_until("the DNS of both sidecars returns both instances", async |plan| {
        found_everywhere(plan, plan.instances.iter()).await
    })
    .await?;
    demo.report.done("back in the DNS of each host, without a new registration")?;
    Ok(())
}

/// Kills the leader and returns its name.
async fn leader_is_killed(demo: &mut Demo) -> Result<String, Failure> {
    demo.report.step("The leader is killed: lookups continue, writes recover")?;
    let leader =
        demo.wait_until("the leader is known", async |plan| common_leader(plan, plan.servers.iter()).await).await?;
    let lookups = Lookups::start(&demo.plan.sidecars, QUESTION);
    demo.wait_until("lookups run in the background, on both hosts", async |plan| match lookups.counts().total {
        total if total >= LOOKUPS_BEFORE => Ok(()),
        total => Err(ConditionPending::new(&plan.sidecars[0].name, format!("{total} lookups"))),
    })
    .await?;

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

    let counts = lookups.finish().await;
    if let Some(first) = counts.first_failure {
        return Err(Failure::Lookups { failed: counts.failed, total: counts.total, first });
    }
    let slowest = counts.slowest.as_secs_f64() * 1000.0;
    let lookups = format!("{} lookups in the meantime: none failed, the slowest took {slowest:.1} ms", counts.total);
    demo.report.done(&lookups)?;
    demo.report.add_to_summary(format!("The leader was killed: writes worked again after {outage}; {lookups}."));
    Ok(leader)
}

async fn killed_server_returns(demo: &mut Demo, killed: &str) -> Result<(), Failure> {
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

async fn instance_is_drained(demo: &mut Demo) -> Result<(), Failure> {
    demo.report.step("An operator on another host drains hello-2, and ends the drain")?;
    let service = format!("-service={SERVICE}");
    let id = format!("-id={}", demo.plan.instances[1].name);
    let drain = ["drain", &service, &id, "-for=10m", "-reason=upgrade"];
    demo.report.text(&demo.processes.command(&demo.plan.sidecars[0], &drain).await?)?;
    demo.wait_until("the DNS of both sidecars returns only hello-1", async |plan| {
        found_everywhere(plan, plan.instances[..1].iter()).await
    })
    .await?;

    for command in [&["why", SERVICE][..], &["undrain", &service, &id]] {
        demo.report.text(&demo.processes.command(&demo.plan.sidecars[0], command).await?)?;
    }
    demo.wait_until("the DNS of both sidecars returns both instances", async |plan| {
        found_everywhere(plan, plan.instances.iter()).await
    })
    .await?;
    demo.report.done("out of the DNS of each host and back, while it kept running")?;
    Ok(())
}

async fn proxy_takes_turns(demo: &mut Demo) -> Result<(), Failure> {
    demo.report.step("A program without any lookup calls the service, through sidecar-1")?;
    let transcript = demo.wait_until("two connections to the forwarded port reach both instances", async |plan| {
        let answers = call_forwarded(plan).await? + &call_forwarded(plan).await?;
        match plan.instances.iter().all(|instance| answers.contains(&instance.name)) {
            true => Ok(format!("Two connections to {}:\n{answers}", plan.forwarded)),
            false => Err(ConditionPending::new(&plan.sidecars[0].name, answers)),
        }
    });
    let transcript = transcript.await?;
    demo.report.text(&transcript)?;
    demo.report.done("the service proxy takes turns among the healthy instances")?;
    Ok(())
}

async fn consumers_are_known(demo: &mut Demo) -> Result<(), Failure> {
    demo.report.step("The servers know who looks up the service")?;
    demo.wait_until("both sidecars have reported their lookups", async |plan| {
        let usage: Value = get(&plan.sidecars[0], &format!("/v1/lictor/usage/consumers/{SERVICE}")).await?;
        let has_reported =
            |name: &str| usage["Consumers"].as_array().into_iter().flatten().any(|consumer| consumer["Node"] == name);
        match plan.sidecars.iter().find(|sidecar| !has_reported(&sidecar.name)) {
            Some(sidecar) => Err(ConditionPending::new(&sidecar.name, "no report")),
            None => Ok(()),
        }
    })
    .await?;
    demo.report.text(&demo.processes.command(&demo.plan.sidecars[0], &["consumers", SERVICE]).await?)?;
    demo.report.done("each sidecar counts the lookups that it answers")?;
    Ok(())
}

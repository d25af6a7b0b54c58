//! The steps of the demo, in order: each starts or stops something and checks the effect.
//!
//! Steps wait for conditions, not for fixed times, and check them as a user would: over HTTP and DNS.

use std::fs;

use hickory_proto::rr::RecordType;
use lictor_api_client::members;
use serde_json::Value;

use super::{
    Demo,
    conditions::{all_alive, call, call_forwarded, common_leader, found_everywhere, get, lookup, passing, put},
    dns,
    failure::{ConditionPending, Failure},
    outages,
    plan::SERVICE,
};

/// Runs all steps.
pub async fn run(demo: &mut Demo) -> Result<(), Failure> {
    servers_elect_a_leader(demo).await?;
    sidecars_join(demo).await?;
    instances_register(demo).await?;
    instances_are_found(demo).await?;
    stopped_instance_leaves(demo).await?;
    started_instance_returns(demo).await?;
    let killed = outages::leader_is_killed(demo).await?;
    outages::killed_server_returns(demo, &killed).await?;
    instance_is_drained(demo).await?;
    proxy_takes_turns(demo).await?;
    consumers_are_known(demo).await?;
    outages::all_servers_are_killed(demo).await?;
    outages::instance_stops_without_servers(demo).await?;
    outages::all_servers_return(demo).await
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

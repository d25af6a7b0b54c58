//! Random policies, tokens, writes and reads. Once a change has arrived, every agent gives every caller what a server gives
//! it without any cache. `LICTOR_SEED` repeats a run.

use std::env;

use rand::{RngExt, SeedableRng, rngs::StdRng, seq::IndexedRandom};

use super::*;

const STEPS: usize = 150;
const NAMES: [&str; 2] = ["a", "b"];
const POLICIES: [&str; 3] = ["p0", "p1", "p2"];
const ANONYMOUS: &str = "/v1/acl/token/00000000-0000-0000-0000-000000000002";
/// `{}` stands for a name.
const KEY_READS: [&str; 3] = ["/v1/kv/app/?recurse", "/v1/kv/app/?keys", "/v1/kv/app/{}?raw"];
const OTHER_READS: [&str; 11] = [
    "/v1/catalog/nodes?",
    "/v1/catalog/services?",
    "/v1/catalog/service/{}?",
    "/v1/catalog/node/{}?",
    "/v1/health/service/{}?passing",
    "/v1/health/checks/{}?",
    "/v1/health/node/{}?",
    "/v1/health/state/any?",
    "/v1/session/list?",
    "/v1/query?",
    "/v1/acl/policies?",
];
/// The headers that do not describe the answering agent.
const HEADERS: [&str; 4] =
    ["x-consul-index", "x-consul-results-filtered-by-acls", "x-consul-default-acl-policy", "content-type"];

struct World {
    random: StdRng,
    server: Agent,
    sidecars: [Agent; 2],
    /// The anonymous caller, and three with a token. Each with the path of its token.
    callers: Vec<(Option<&'static str>, String)>,
    policies: Vec<String>,
    writes: usize,
    references: usize,
}

impl World {
    fn start(seed: u64) -> Self {
        let server = server();
        let sidecars = [sidecar("whole", &server).started(), sidecar("used", &server).argument(USED_MODE).started()];
        let policy = |name| {
            format!("/v1/acl/policy/{}", put(&server, "/v1/acl/policy", &json!({"Name": name}))["ID"].as_str().unwrap())
        };
        let policies = POLICIES.map(policy).into();
        let secrets = (0..3).map(|_| create_token(&server, &json!({})));
        let callers = secrets
            .map(|secret| (Some(secret), token_path(&server, secret)))
            .chain([(None, ANONYMOUS.into())])
            .collect();
        let mut world =
            Self { random: StdRng::seed_from_u64(seed), server, sidecars, callers, policies, writes: 0, references: 0 };
        (0..POLICIES.len()).for_each(|policy| world.change_policy(policy));
        (0..8).for_each(|_| world.write());
        world
    }

    fn pick<T: Clone>(&mut self, items: &[T]) -> T {
        items.choose(&mut self.random).unwrap().clone()
    }

    fn change_policy(&mut self, number: usize) {
        let mut rules = String::new();
        for (kind, prefix) in [("key", "app/"), ("service", ""), ("node", ""), ("session", ""), ("query", "")] {
            let name = self.pick(&["", "a", "b"]);
            let level = self.pick(&["read", "read", "write", "deny"]);
            rules += &format!(r#"{kind}_prefix "{prefix}{name}" {{ policy = "{level}" }} "#);
        }
        rules += self.pick(&["", "", r#"acl = "read""#]);
        put(&self.server, &self.policies[number], &json!({"Name": POLICIES[number], "Rules": rules}));
    }

    /// Gives a caller some of the policies. Callers often have the same ones, and then share responses.
    fn change_token(&mut self, caller: usize) {
        let names: &[&str] =
            self.pick(&[&[][..], &POLICIES[..1], &POLICIES[..1], &POLICIES[..1], &POLICIES[..2], &POLICIES[1..]]);
        let policies: Vec<_> = names.iter().map(|name| json!({"Name": name})).collect();
        put(&self.server, &self.callers[caller].1, &json!({"Policies": policies}));
    }

    fn write(&mut self) {
        self.writes += 1;
        let node = self.pick(&NAMES);
        let name = self.pick(&NAMES);
        let status = self.pick(&["passing", "critical"]);
        let check = json!({"Name": name, "ServiceID": name, "Status": status});
        let service = json!({"Service": name, "Port": self.writes});
        put(
            &self.server,
            "/v1/catalog/register",
            &json!({"Node": node, "Address": "192.0.2.1", "Service": service, "Check": check}),
        );
        put(&self.server, &format!("/v1/kv/app/{name}"), &json!(self.writes));
        match self.writes {
            1 | 2 => create_query(&self.server, &json!({"Name": NAMES[self.writes - 1], "Service": {"Service": name}})),
            3 | 4 => drop(put(&self.server, "/v1/session/create", &json!({"Node": node, "NodeChecks": []}))),
            _ => {}
        }
    }

    /// Several callers send the same read to one agent, often enough for it to keep the response.
    fn read(&mut self) {
        let reads = if self.random.random() { &KEY_READS[..] } else { &OTHER_READS[..] };
        let path = self.pick(reads).replace("{}", self.pick(&NAMES));
        let path = format!("{path}&{}", self.pick(&["stale", "stale", "stale", "cached", "consistent", "pretty"]));
        let agent = self.pick(&[0, 0, 1, 1, 2]);
        for _ in 0..3 {
            let token = self.callers.choose(&mut self.random).unwrap().0;
            (0..4).for_each(|_| self.compare(agent, token, &path));
        }
    }

    fn compare(&mut self, agent: usize, token: Option<&'static str>, path: &str) {
        let ask = |agent: &Agent, path: &str| {
            let answer = agent.http().showing(token).get(path)?;
            Ok::<_, String>((answer.status, HEADERS.map(|name| answer.header(name).map(str::to_owned)), answer.text()))
        };
        let agent = self.sidecars.get(agent).unwrap_or(&self.server);
        wait::until(
            &format!("{} answers {path} for {token:?} as a server does", agent.name),
            Duration::from_secs(15),
            || {
                let found = ask(agent, path)?;
                // A parameter that no other request has bypasses every cache.
                self.references += 1;
                let expected = ask(&self.server, &format!("{path}&reference={}", self.references))?;
                wait::ensure(found == expected, || format!("{found:?} instead of {expected:?}"))
            },
        );
    }
}

#[test]
fn every_agent_answers_every_caller_as_a_server_without_a_cache_does() {
    let seed = env::var("LICTOR_SEED").map_or(1, |seed| seed.parse().unwrap());
    eprintln!("seed {seed}");
    let mut world = World::start(seed);
    for _ in 0..STEPS {
        match world.random.random_range(0..10) {
            0 => {
                let policy = world.random.random_range(0..POLICIES.len());
                world.change_policy(policy);
            }
            1 | 2 => {
                let caller = world.random.random_range(0..world.callers.len());
                world.change_token(caller);
            }
            3 | 4 => world.write(),
            _ => world.read(),
        }
    }
}

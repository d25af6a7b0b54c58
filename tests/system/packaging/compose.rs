//! The two datacenters of `compose.yaml` in containers, and the tour through them, against the real Docker Engine. The
//! test skips itself if no engine starts containers or Docker Compose is missing.
//!
//! It downloads nothing: the image contains only the binaries under test and their shared libraries.

use std::{
    env, fs,
    net::IpAddr,
    path::{Path, PathBuf},
    process::{self, Command},
    time::Duration,
};

use lictor_tests::{child, command::attempt, containers, dns, http, installed, skips::skip, tier, wait};
use tempfile::TempDir;

/// Time limit for the whole tour, in seconds. It only ends a hanging command: each condition has a shorter limit. Beside other tests,
/// the tour takes several minutes, because all containers together get the CPU time of one process.
const TOUR_LIMIT: &str = "900";
/// Time limit for starting or stopping all containers, in seconds.
const COMPOSE_LIMIT: &str = "300";
/// Time limit for each condition after the tour.
const LIMIT: Duration = Duration::from_secs(60);
/// The published ports of each sidecar: HTTP and DNS.
const SIDECARS: [(u16, u16); 3] = [(8501, 8601), (8502, 8602), (8511, 8611)];
/// Replaces the resolvers of this machine by one that knows `www.node.example.test`. The sidecars' settings stay unchanged.
const OUTSIDE_RESOLVER: &str = "
services:
  resolver:
    image: ${LICTOR_IMAGE}
    command: agent -dev -node=www -domain=example.test -bind=10.81.1.53 -client=0.0.0.0 -dns-port=53
    networks:
      dc1: {ipv4_address: 10.81.1.53}
      dc2: {ipv4_address: 10.81.2.53}
  dc1-sidecar-1: {dns: 10.81.1.53}
  dc1-sidecar-2: {dns: 10.81.1.53}
  dc2-sidecar-1: {dns: 10.81.2.53}
";

/// The Compose project, stopped and removed when dropped.
struct Project {
    root: PathBuf,
    image: String,
    /// The file with [`OUTSIDE_RESOLVER`].
    additions: PathBuf,
}

impl Project {
    /// Builds the image. Returns `None` if this machine cannot run the test.
    fn prepared(directory: &Path) -> Option<Self> {
        let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..").canonicalize().unwrap();
        installed::find("busybox", "busybox-static")?;
        let additions = directory.join("resolver.yaml");
        fs::write(&additions, OUTSIDE_RESOLVER).unwrap();
        let project = Self { root, additions, image: format!("lictor-tour-{}", process::id()) };
        if let Err(error) = attempt(project.compose().arg("version")) {
            skip("docker-compose", &format!("no Docker Compose: {error}"));
            return None;
        }
        containers::image_context(directory, &["lictor", "hello", "hello-client"]);
        let file = project.root.join("examples/multi-dc/Dockerfile");
        let file = file.to_string_lossy();
        let directory = directory.to_string_lossy();
        let image = project.image.as_str();
        let tried = [
            &["build", "-q", "-t", image, "-f", &file, &directory][..],
            // Checks the features that compose.yaml needs: a network
            // with fixed addresses, and a port published on loopback.
            &["network", "create", "--subnet=10.81.0.0/24", image],
            &["run", "--rm", "--network", image, "--ip=10.81.0.77", "-p=127.0.0.1::8500", image, "version"],
            &["network", "rm", image],
        ];
        let tried = tried.iter().try_for_each(|command| attempt(containers::docker().args(*command)).map(drop));
        if let Err(error) = tried {
            // The network exists only if a later step failed.
            let _ = attempt(containers::docker().args(["network", "rm", image]));
            skip("docker-networks", &format!("the Docker Engine here starts no containers with networks: {error}"));
            return None;
        }
        Some(project)
    }

    fn compose(&self) -> Command {
        self.limited(COMPOSE_LIMIT, "docker-compose")
    }

    fn limited(&self, seconds: &str, program: &str) -> Command {
        let mut command = child::command("timeout");
        command.args(["--kill-after=5", seconds, program]).current_dir(&self.root);
        command
            .env("COMPOSE_FILE", env::join_paths([&self.root.join("compose.yaml"), &self.additions]).unwrap())
            .env("COMPOSE_PROJECT_NAME", &self.image)
            .env("LICTOR_IMAGE", &self.image)
            .env("HELLO_IMAGE", &self.image);
        command
    }
}

impl Drop for Project {
    fn drop(&mut self) {
        for command in [
            self.compose().args(["down", "--volumes", "--timeout=2"]),
            containers::docker().args(["rmi", "-f", &self.image]),
        ] {
            if let Err(error) = attempt(command) {
                eprintln!("not removed: {error}");
            }
        }
    }
}

#[tier(programs)]
#[test]
fn the_tour_through_two_datacenters() {
    let directory = TempDir::new().unwrap();
    let Some(project) = Project::prepared(directory.path()) else { return };
    attempt(project.compose().args(["up", "-d", "--no-build"])).unwrap();
    let tour = attempt(&mut project.limited(TOUR_LIMIT, "examples/multi-dc/tour.sh"));
    let tour = tour.unwrap_or_else(|error| {
        let logs = attempt(project.compose().args(["logs", "--tail=15", "--no-color"]));
        panic!("{error}\n{}", logs.unwrap_or_else(|error| error))
    });
    eprintln!("{tour}");
    assert!(tour.contains("All 8 steps passed"), "{tour}");

    for (http_port, dns_port) in SIDECARS {
        wait::until(&format!("port {http_port} serves the web UI"), LIMIT, || {
            let page = http::Client::new(http_port).get("/ui/")?;
            wait::ensure(page.status == 200 && page.text().contains("<title>"), || page.text())
        });
        wait::until(&format!("port {dns_port} resolves an outside name"), LIMIT, || {
            let found = dns::Client::new(dns_port).addresses("www.node.example.test")?;
            wait::ensure(found == [IpAddr::from([10, 81, 1, 53])], || format!("{found:?}"))
        });
    }
}

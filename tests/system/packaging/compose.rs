//! The two datacenters of `compose.yaml` in containers, and the tour through them, against the real Docker Engine. The
//! test skips itself if no engine starts containers or Docker Compose is missing.
//!
//! It downloads nothing: the image contains only the binaries under test and their shared libraries.

use std::{
    env, fs,
    net::IpAddr,
    os::unix::fs::symlink,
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
/// The tools that the tour may use besides [`OWN_PROGRAMS`]. macOS has them too. The test takes them from BusyBox, which lacks most
/// options of GNU.
const PORTABLE_TOOLS: [&str; 12] =
    ["cat", "cut", "dirname", "grep", "mktemp", "rm", "sed", "sh", "sleep", "sort", "touch", "tr"];
/// The programs that the tour requires of its user.
const OWN_PROGRAMS: [&str; 5] = ["bash", "curl", "dig", "docker", "docker-compose"];
/// Replaces the resolvers of this machine by one that knows `www.node.example.test`. The sidecars' settings stay unchanged.
const OUTSIDE_RESOLVER: &str = "
services:
  resolver:
    image: ${LICTOR_IMAGE}
    command: agent -dev -node=www -domain=example.test -bind=10.81.1.53 -client=0.0.0.0 -dns-port=53
    networks:
      dc1: {ipv4_address: 10.81.1.53}
      dc2: {ipv4_address: 10.81.2.53}
  dc1-host-1: {dns: 10.81.1.53}
  dc1-host-2: {dns: 10.81.1.53}
  dc2-host-1: {dns: 10.81.2.53}
";

/// The Compose project, stopped and removed when dropped.
struct Project {
    root: PathBuf,
    image: String,
    /// The file with [`OUTSIDE_RESOLVER`].
    additions: PathBuf,
    /// The only directory in the tour's `PATH`.
    tools: PathBuf,
}

impl Project {
    /// Builds the image. Returns `None` if this machine cannot run the test.
    fn prepared(directory: &Path) -> Option<Self> {
        let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..").canonicalize().unwrap();
        let busybox = installed::find("busybox", "busybox-static")?;
        let additions = directory.join("resolver.yaml");
        fs::write(&additions, OUTSIDE_RESOLVER).unwrap();
        let tools = directory.join("tools");
        let project = Self { root, additions, tools, image: format!("lictor-tour-{}", process::id()) };
        if let Err(error) = attempt(project.compose().arg("version")) {
            skip("docker-compose", &format!("no Docker Compose: {error}"));
            return None;
        }
        project.link_tools(&busybox)?;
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

    fn link_tools(&self, busybox: &Path) -> Option<()> {
        fs::create_dir(&self.tools).unwrap();
        for tool in PORTABLE_TOOLS {
            symlink(busybox, self.tools.join(tool)).unwrap();
        }
        for program in OWN_PROGRAMS {
            symlink(installed::find_or(program, "the tour needs it")?, self.tools.join(program)).unwrap();
        }
        Some(())
    }

    fn tour(&self) -> Command {
        let mut command = self.limited(TOUR_LIMIT, "env");
        command.arg(format!("PATH={}", self.tools.display())).arg("examples/multi-dc/tour.sh");
        command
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
    let tour = attempt(&mut project.tour());
    let tour = tour.unwrap_or_else(|error| {
        let logs = attempt(project.compose().args(["logs", "--tail=15", "--no-color"]));
        panic!("{error}\n{}", logs.unwrap_or_else(|error| error))
    });
    eprintln!("{tour}");
    assert!(tour.contains("All 11 steps passed"), "{tour}");
    // The tour explains these two warnings, and fails if `doctor` finds an error. A busy machine may cause further warnings.
    for warning in ["Anybody who reaches the gossip port can join", "accepts clients without a certificate"] {
        assert!(tour.contains(warning), "{tour}");
    }
    assert!(!tour.contains("Servers take no backups"), "{tour}");

    an_application_outlives_its_sidecar(&project);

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

fn an_application_outlives_its_sidecar(project: &Project) {
    attempt(project.compose().args(["kill", "dc1-sidecar-2"])).unwrap();
    attempt(project.compose().args(["start", "dc1-sidecar-2"])).unwrap();

    // A lookup could still have the status from before the restart, so this calls the application from another host.
    let call = "echo again | nc -w 2 10.81.1.22 9000";
    wait::until("the application answers", LIMIT, || {
        let reply = attempt(project.compose().args(["exec", "-T", "dc1-sidecar-1", "sh", "-c", call]))?;
        wait::ensure(reply.contains("hello from dc1-hello-2"), || reply.clone())
    });
}

//! Separate hosts on one machine: network namespaces, joined by
//! a router that can cut the connection between any two of them.
//!
//! The test program starts itself again ([`enter`]) inside a network and a mount namespace. This
//! needs root, or a kernel that allows unprivileged user namespaces. Everything created inside
//! disappears with the last process there. Every host ([`Network::of`]) is a further namespace.
//! Packets between hosts are routed through the program's own namespace, where a cut is a rule
//! that drops packets from one host to another. The program itself always reaches every host.
//!
//! To reject packets, the rule routes them to the host's *twin*: a namespace with the same address and no sockets. Its
//! kernel resets connections and refuses new ones, as a firewall does. This needs no packet filter.

use std::{
    env,
    ffi::OsString,
    fs,
    io::{BufRead, BufReader},
    net::Ipv4Addr,
    process::{Child, Command, ExitStatus, Stdio},
    sync::{Mutex, MutexGuard, Once, PoisonError},
    thread,
    time::{Duration, Instant},
};

use crate::{command::succeeded, skips::skip};

/// Environment variable that marks the program as running inside.
const INSIDE: &str = "LICTOR_TESTS_INSIDE_NAMESPACES";
/// The ways to create namespaces: as root, or as a user who is mapped to root inside.
const WAYS: [&[&str]; 2] = [&["--net", "--mount"], &["--net", "--mount", "--map-root-user"]];
/// Prepares the namespace: loopback, and a private directory for the names that `ip netns` creates.
const PREPARE: &str = "ip link set lo up && mount -t tmpfs tmpfs /run && mkdir /run/netns";
/// Priority of the router's rules, ahead of the kernel's main table.
const PRIORITY: &str = "100";
/// At the same priority, the kernel takes a rule for all destinations as a duplicate of a rule for one.
const LOSS_PRIORITY: &str = "99";
/// The address prefixes of the lines to hosts and to twins. Both are reserved for benchmarks (RFC 2544).
const HOSTS: [u8; 2] = [198, 18];
const TWINS: [u8; 2] = [198, 19];
/// Above the numbers of the kernel's own routing tables.
const FIRST_TWIN_TABLE: u32 = 1000;

/// The result of [`enter`].
#[derive(Debug)]
pub enum Entered {
    /// The program is running inside the namespaces: continue with the test.
    Inside,
    /// The program ran again inside namespaces and exited with this status: the test is done.
    Ran(ExitStatus),
    /// Namespaces cannot be created here, for this reason.
    Impossible(String),
}

/// Runs this program again inside namespaces with these arguments, unless it is already there.
///
/// # Panics
/// The program cannot be started.
pub fn enter(arguments: impl IntoIterator<Item = OsString>) -> Entered {
    if env::var_os(INSIDE).is_some() {
        return Entered::Inside;
    }
    let way = match working_way() {
        Ok(way) => way,
        Err(reason) => return Entered::Impossible(reason),
    };
    let program = env::current_exe().unwrap_or_else(|error| panic!("the path of this program: {error}"));
    let mut command = unshare(way, &format!("{PREPARE} && exec \"$0\" \"$@\""));
    command.arg(program).args(arguments).env(INSIDE, "yes");
    Entered::Ran(command.status().unwrap_or_else(|error| panic!("{command:?}: {error}")))
}

/// Checks that [`enter`] can create namespaces here.
///
/// # Errors
/// The reason why it cannot.
pub fn possible() -> Result<(), String> {
    working_way().map(drop)
}

fn working_way() -> Result<&'static [&'static str], String> {
    if let Some(missing) = ["ip", "nsenter", "unshare"].iter().find(|name| !runs(name)) {
        return Err(format!("there is no `{missing}` here (Debian: iproute2, util-linux)"));
    }
    let script = format!("{PREPARE} && ip netns add try && echo 1 >/proc/sys/net/ipv4/ip_forward");
    let works = |way: &&[&str]| unshare(way, &script).output().is_ok_and(|made| made.status.success());
    WAYS.into_iter().find(works).ok_or_else(|| "no network namespaces can be made here (as root they can)".into())
}

fn unshare(way: &[&str], script: &str) -> Command {
    let mut command = Command::new("unshare");
    command.args(way).args(["sh", "-c", script]);
    command
}

/// Returns true inside namespaces. Outside, it runs the current test again inside, or reports a skip, and returns false.
///
/// # Panics
/// The test fails inside, or this is not the thread of a test.
pub fn enter_test() -> bool {
    let thread = thread::current();
    let name = thread.name().unwrap_or_default();
    let this = env::current_exe().unwrap_or_else(|error| panic!("the path of this program: {error}"));
    // A program that finds no test succeeds, too.
    let listed = succeeded(Command::new(this).args(["--list", "--exact", name]));
    assert!(listed.contains(&format!("{name}: test")), "there is no test {name:?}");

    match enter(["--exact", name, "--nocapture"].map(Into::into)) {
        Entered::Inside => return true,
        Entered::Ran(status) => assert!(status.success(), "inside namespaces: {status}"),
        Entered::Impossible(reason) => skip("namespaces", &reason),
    }
    false
}

/// Drops packets between loopback addresses from now on. `selector` is that of `ip rule`, such as `from 127.0.0.2`.
///
/// # Panics
/// Outside namespaces.
pub fn drop_on_loopback(selector: &str) {
    static ROOM: Once = Once::new();

    assert!(env::var_os(INSIDE).is_some(), "packets are dropped inside namespaces only");
    // The rule for local addresses usually comes before all others.
    ROOM.call_once(|| {
        ip(&["rule", "add", "priority", "2", "lookup", "local"]);
        ip(&["rule", "delete", "priority", "0"]);
    });
    ip(&Vec::from_iter(format!("rule add priority 1 {selector} blackhole").split(' ')));
}

fn runs(program: &str) -> bool {
    Command::new(program).arg("-V").output().is_ok()
}

/// One host.
#[derive(Clone, Debug)]
pub struct Host {
    /// The host's address, reachable from all others.
    pub address: Ipv4Addr,
    /// The path for `nsenter --net=`.
    pub namespace: String,
    /// The router's interface to the host.
    interface: String,
    /// The router's table that leads to the host's twin.
    twin_table: String,
}

/// What happens to the packets of a cut.
#[derive(Clone, Copy, Debug)]
pub enum Packets {
    /// The sender gets no response.
    Dropped,
    /// The sender gets a TCP reset, or "port unreachable" for UDP.
    Rejected,
}

/// One way on the line of a host.
#[derive(Clone, Copy, Debug)]
pub enum Direction {
    ToHost,
    FromHost,
}

/// The line between a host and the router.
#[derive(Clone, Copy, Debug, Default)]
pub struct Line {
    /// One-way delay of a packet.
    pub delay: Duration,
    /// Share of packets lost in each direction, from 0 to 1.
    pub loss: f64,
}

/// The process that delays and drops packets, killed when dropped.
#[derive(Debug)]
struct ImpairedLink(Child);

impl Drop for ImpairedLink {
    fn drop(&mut self) {
        // Both fail only if the process has already exited.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Hosts and the router between them.
#[derive(Debug)]
pub struct Network {
    /// The hosts.
    pub hosts: Vec<Host>,
    /// The rules of the current cuts, as arguments for `ip rule`.
    cuts: Mutex<Vec<Vec<String>>>,
    /// The commands of `tc` that widen the narrow lines again.
    narrow_lines: Mutex<Vec<String>>,
    /// Empty if lines have no delay and no loss.
    lines: Vec<ImpairedLink>,
}

impl Network {
    /// Creates this many hosts. Works only inside namespaces ([`Entered::Inside`]).
    ///
    /// # Panics
    /// A host cannot be created.
    pub fn of(count: u8) -> Self {
        assert!(env::var_os(INSIDE).is_some(), "hosts are made inside namespaces only");
        // A filter of reverse paths would drop the responses of twins.
        for (setting, value) in [("ip_forward", "1"), ("conf/all/rp_filter", "0"), ("conf/default/rp_filter", "0")] {
            let written = fs::write(format!("/proc/sys/net/ipv4/{setting}"), value);
            written.unwrap_or_else(|error| panic!("the router's {setting}: {error}"));
        }
        Self {
            hosts: (1..=count).map(make).collect(),
            cuts: Mutex::default(),
            narrow_lines: Mutex::default(),
            lines: Vec::new(),
        }
    }

    /// Makes the line of every host slow. Packets between two hosts cross two lines, so they take twice the delay. This
    /// needs Python, as a kernel may lack `tc netem`. Call it once, before anything runs on the hosts.
    ///
    /// # Panics
    /// A line cannot be replaced.
    pub fn slow_down(&mut self, line: Line) {
        self.lines = (1..).zip(&self.hosts).map(|(number, _)| slow_line(number, line)).collect();
    }

    /// Drops all packets from the host `from` to the host `to` from now on.
    ///
    /// # Panics
    /// The rule cannot be added.
    fn cut(&self, from: usize, to: usize) {
        self.block(from, to, None, Packets::Dropped);
    }

    /// Blocks packets from the host `from` to the host `to` from now on: all of them, or those to one TCP port.
    ///
    /// # Panics
    /// The rule cannot be added.
    pub fn block(&self, from: usize, to: usize, port: Option<u16>, packets: Packets) {
        let from = &self.hosts[from];
        let to = &self.hosts[to];
        let port = port.map(|port| format!("ipproto tcp dport {port}")).unwrap_or_default();
        let action = match packets {
            Packets::Dropped => "type blackhole".to_owned(),
            Packets::Rejected => format!("lookup {}", to.twin_table),
        };
        let rule = format!("priority {PRIORITY} iif {} to {} {port} {action}", from.interface, to.address);
        let rule: Vec<String> = rule.split_whitespace().map(str::to_owned).collect();
        let mut cuts = locked(&self.cuts);
        if !cuts.contains(&rule) {
            ip(&[&["rule", "add"], &words(&rule)[..]].concat());
            cuts.push(rule);
        }
    }

    /// Cuts a host off from all others, in both directions.
    ///
    /// # Panics
    /// As [`Network::block`].
    pub fn cut_off(&self, host: usize) {
        for other in (0..self.hosts.len()).filter(|&other| other != host) {
            self.cut(host, other);
            self.cut(other, host);
        }
    }

    /// Acts like a relay in front of `host` that ends: the connections between it and `peers` are reset, whoever opened
    /// them, and new ones are refused. Packets from `host` still arrive, so that a peer responds and gets its reset.
    ///
    /// # Panics
    /// As [`Network::block`].
    pub fn reset_connections(&self, host: usize, peers: impl IntoIterator<Item = usize>) {
        for peer in peers.into_iter().filter(|&peer| peer != host) {
            self.block(peer, host, None, Packets::Rejected);
        }
    }

    /// Drops all packets that the host `from` sends to the others, for `lost` of each `period`, until `end`. Kernels
    /// may lack `tc netem`, which could drop single packets. These bursts are harder on TCP.
    ///
    /// # Panics
    /// As [`Network::block`].
    pub fn lose(&self, from: usize, lost: Duration, period: Duration, end: Instant) {
        let rule = ["priority", LOSS_PRIORITY, "iif", &self.hosts[from].interface, "type", "blackhole"];
        while Instant::now() < end {
            ip(&[&["rule", "add"], &rule[..]].concat());
            thread::sleep(lost);
            ip(&[&["rule", "del"], &rule[..]].concat());
            thread::sleep(period.saturating_sub(lost));
        }
    }

    /// Limits the packets of one TCP port on a host's line to 1 Mbit/s from now on.
    ///
    /// # Panics
    /// The limit cannot be set, or the line has one.
    pub fn narrow(&self, host: usize, direction: Direction, port: u16) {
        let host = &self.hosts[host];
        let (namespace, device) = match direction {
            Direction::ToHost => (String::new(), host.interface.as_str()),
            Direction::FromHost => (format!("-netns {}", host.namespace.trim_start_matches("/run/netns/")), "eth0"),
        };
        tc(&format!("{namespace} qdisc add dev {device} root handle 1: htb"));
        tc(&format!("{namespace} class add dev {device} parent 1: classid 1:1 htb rate 1mbit"));
        tc(&format!("{namespace} qdisc add dev {device} parent 1:1 bfifo limit 100000"));
        for end in ["sport", "dport"] {
            let filter = format!("protocol ip u32 match ip {end} {port} 0xffff flowid 1:1");
            tc(&format!("{namespace} filter add dev {device} parent 1: {filter}"));
        }
        locked(&self.narrow_lines).push(format!("{namespace} qdisc del dev {device} root"));
    }

    /// Removes all cuts, and the limits of narrow lines.
    ///
    /// # Panics
    /// A rule cannot be removed.
    pub fn heal(&self) {
        for rule in locked(&self.cuts).drain(..) {
            ip(&[&["rule", "del"], &words(&rule)[..]].concat());
        }
        locked(&self.narrow_lines).drain(..).for_each(|command| tc(&command));
    }
}

fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Runs the program that shapes traffic.
///
/// # Panics
/// It fails.
pub fn tc(arguments: &str) {
    succeeded(Command::new("/sbin/tc").args(arguments.split_whitespace()));
}

fn words(rule: &[String]) -> Vec<&str> {
    rule.iter().map(String::as_str).collect()
}

/// Creates a host and its twin.
fn make(number: u8) -> Host {
    let name = format!("host-{number}");
    let interface = format!("to-{number}");
    let address = attach(HOSTS, number, &name, &interface);
    let twin = format!("twin-{number}");
    let twin_table = (FIRST_TWIN_TABLE + u32::from(number)).to_string();
    let gateway = attach(TWINS, number, &twin, &format!("to-{twin}"));
    ip(&["-n", &twin, "address", "add", &format!("{address}/32"), "dev", "lo"]);
    ip(&["route", "add", "default", "via", &gateway.to_string(), "table", &twin_table]);
    Host { address, namespace: format!("/run/netns/{name}"), interface, twin_table }
}

/// Creates a namespace and a pair of interfaces between it and the router. Returns its address.
fn attach(prefix: [u8; 2], number: u8, name: &str, interface: &str) -> Ipv4Addr {
    ip(&["netns", "add", name]);
    ip(&["-n", name, "link", "set", "lo", "up"]);
    ip(&["link", "add", interface, "type", "veth", "peer", "name", "eth0", "netns", name]);
    set_up(prefix, number, name, interface)
}

/// Assigns addresses to both ends of a host's line and adds the host's default route. Returns the host's address.
fn set_up([first, second]: [u8; 2], number: u8, name: &str, interface: &str) -> Ipv4Addr {
    let router = Ipv4Addr::new(first, second, number, 1);
    let address = Ipv4Addr::new(first, second, number, 2);
    ip(&["address", "add", &format!("{router}/30"), "dev", interface]);
    ip(&["link", "set", interface, "up"]);
    let inside = |arguments: &[&str]| ip(&[&["-n", name], arguments].concat());
    inside(&["address", "add", &format!("{address}/30"), "dev", "eth0"]);
    inside(&["link", "set", "eth0", "up"]);
    inside(&["route", "add", "default", "via", &router.to_string()]);
    address
}

/// Puts a slow line between a host and the router: both get new
/// interfaces, and a program forwards the frames between them.
fn slow_line(number: u8, line: Line) -> ImpairedLink {
    let host = format!("host-{number}");
    let interface = format!("to-{number}");
    let near = format!("near-{number}");
    let far = format!("far-{number}");
    ip(&["link", "del", &interface]);
    ip(&["link", "add", &interface, "type", "veth", "peer", "name", &near]);
    ip(&["link", "add", &far, "type", "veth", "peer", "name", "eth0", "netns", &host]);
    [&near, &far].iter().for_each(|end| ip(&["link", "set", end, "up"]));
    set_up(HOSTS, number, &host, &interface);
    let delay = line.delay.as_secs_f64().to_string();
    let loss = line.loss.to_string();
    let mut python = Command::new("python3");
    python.args(["-c", include_str!("slow_link.py"), &near, &far, &delay, &loss]);
    let child = python.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn();
    let mut child = ImpairedLink(child.unwrap_or_else(|error| panic!("python3: {error}")));
    let mut printed = String::new();
    let read = child.0.stdout.take().map(|output| BufReader::new(output).read_line(&mut printed));
    assert!(printed.trim() == "works", "the slow line of {host} does not work: {read:?}");
    child
}

fn ip(arguments: &[&str]) {
    let ran = Command::new("ip").args(arguments).output().unwrap_or_else(|error| panic!("ip: {error}"));
    let printed = String::from_utf8_lossy(&ran.stderr);
    assert!(ran.status.success(), "ip {}: {printed}", arguments.join(" "));
}

// The overview: totals by state, critical checks, recent changes, the leader, and the distances to other datacenters.

import { h, Part } from "../lib/dom.js";
import { agent, Cell, datacenter, datacenters, freshness, leader } from "../lib/api.js";
import { feed, POLL_MS, watch } from "../lib/live.js";
import { tokenProblem } from "../lib/login.js";
import { hintOf, outage } from "../lib/outage.js";
import { permissions, readsCatalog } from "../lib/permissions.js";
import { to, toInstance, withQuery } from "../lib/route.js";
import { aging, ago, badge, dataAge, duration, empty, head, MARKS, pairs, panel, since, table, trouble, waiting } from "../lib/parts.js";
import { checkState, ORDER, totals } from "../lib/states.js";
import "./overview/down.js";
import { eventItem, followTimeline } from "./overview/timeline.js";

/// The totals: title, the view with the list, and the parameter of its filter.
const COUNTED = [["Services", "services", "state"], ["Instances", "services", "instances"], ["Nodes", "nodes", "state"], ["Checks", "nodes", "checks"]];
/// Number of critical checks and changes that are shown before the user expands the list.
const SHOWN = 10;
/// Minimum time between two summaries for screen readers, in ms.
const SUMMARY_MS = 8000;
/// Time between two requests for the versions, which list all agents, in ms.
const VERSIONS_MS = 30000;
/// The error of a coordinate without measurements.
const ERROR_MAX = 1.5;

/// The index of the displayed totals. 0: unknown.
const shownIndex = new Cell(0);

const listed = (list, state, parameter = "state") => withQuery(to(list), { [parameter]: state });
const node = (name) => h("a", { href: to("nodes", name) }, name);
const service = (name) => h("a", { href: to("services", name) }, name);
const count = (number, one, many = `${one}s`) => `${number} ${number === 1 ? one : many}`;

class Overview extends Part {
  start(signal) { agent.listen(() => this.update(), signal); }

  show() {
    return [
      head("Overview", { sub: datacenter() || agent.value?.Datacenter }),
      h("overview-mirror"),
      h("overview-tiles", { class: "view" }),
      h("overview-servers", { class: "view" }),
      h("div", { class: "grid halves" }, h("overview-critical", { class: "view" }),
        h("div", { class: "view" }, h("overview-findings", { class: "view" }), h("overview-feed", { class: "view" }))),
      h("div", { class: "grid halves" }, h("overview-agent", { class: "view" }), h("overview-datacenters", { class: "view" })),
    ];
  }
}

/// The state of `lictor mirror`, if one has ever run.
class Mirror extends Part {
  #check = null;

  start(signal) {
    watch("/v1/health/node/lictor-mirror", {
      tables: ["checks"], signal,
      take: (checks) => { this.#check = checks?.[0]; this.update(); },
      // Without the permission to see the node, there is nothing to show.
      fail: () => {},
    });
  }

  show() {
    const { Status: status, Output: output } = this.#check ?? {};
    return output && h("p", { class: "hint" }, badge(status, "mirror"), " ", output.split("\n", 1)[0]);
  }
}

/// The findings of `lictor doctor`. Nothing is shown without `operator:read`.
class Findings extends Part {
  #found = null;

  start(signal) {
    const take = (found) => { this.#found = found; this.update(); };
    watch("/v1/lictor/doctor", { pollMs: POLL_MS, signal, take, fail: () => take(null) });
  }

  show() {
    const { Findings: all, Examined: examined } = this.#found ?? {};
    const item = (found) => h("li", { key: found.Summary }, h("details", null,
      h("summary", null, badge(found.Severity === "error" ? "critical" : "warning", found.Severity), " ", found.Summary),
      found.Nodes.map((at) => h("p", null, node(at.Node), " ", at.Detail)),
      found.Count > found.Nodes.length && h("p", null, `and ${found.Count - found.Nodes.length} more`), h("p", { class: "hint" }, found.Remedy)));
    return all && panel("Doctor", all.length ? h("ul", { class: "lines" }, all.map(item)) : empty(`Nothing is wrong with ${count(examined, "agent")}.`));
  }
}

/// The totals in each state.
class Tiles extends Part {
  #counts = null;
  #error = null;

  start(signal) {
    for (const cell of [tokenProblem, outage]) cell.listen(() => this.update(), signal);
    watch("/v1/internal/ui/overview", {
      tables: ["services", "checks", "nodes"], signal,
      take: (counts, { index }) => { this.#counts = counts && totals(counts); this.#error = null; shownIndex.value = index; this.update(); },
      fail: (error) => { this.#error = error; this.update(); },
    });
  }

  show() {
    return [trouble(this.#error), h("div", { class: "tiles", key: "tiles" }, COUNTED.map(([title, list, parameter]) => {
      const tally = this.#tally(title);
      const states = Object.keys(ORDER).filter((state) => tally?.[state]);
      const link = (state) => h("a", { key: state, class: `badge ${state}`, href: listed(list, state, parameter) }, `${tally[state].toLocaleString("en")} ${state}`);
      return h("section", { class: "tile", key: title, "aria-label": title }, h("h2", null, h("a", { href: to(list) }, title)),
        h("span", { class: "big" }, tally ? states.reduce((all, state) => all + tally[state], 0).toLocaleString("en") : "–"),
        h("span", { class: "counts" }, states.map(link)));
    })),
    this.#tally("Services")?.down > 0 && h("overview-down", { key: "down" }),
    outage.value && !outage.value.totals && h("p", { class: "hint" }, "These totals lack the hints of gossip, because this agent has no complete copy of the catalog.")];
  }

  /// Null if the total is not known. Without a token, zero says nothing about the registry.
  #tally(name) {
    const tally = outage.value?.totals?.[name] ?? this.#counts?.[name];
    return tally && (!tokenProblem.value || Object.values(tally).some(Boolean)) ? tally : null;
  }
}

/// The critical checks without drains, the latest change first.
class Critical extends Part {
  #checks = null;
  #error = null;

  start(signal) {
    for (const cell of [permissions, outage]) cell.listen(() => this.update(), signal);
    aging(() => this.#checks?.length && this.update(), signal);
    watch("/v1/health/state/critical", {
      query: { since: "1" },
      tables: ["checks", "services", "nodes"], signal,
      take: (checks) => {
        this.#checks = (checks ?? []).filter((check) => checkState(check) === "critical").sort((a, b) => b.ModifyIndex - a.ModifyIndex);
        this.#error = null;
        this.update();
      },
      fail: (error) => { this.#error = error; this.update(); },
    });
  }

  show() {
    const checks = this.#checks ?? [], more = checks.length - SHOWN;
    const none = readsCatalog() ? "No check is critical." : tokenProblem.value ? "Unknown: enter a token to see all checks." : "None among the checks that this token may see.";
    return h("section", { class: "panel", "aria-label": "Critical checks" },
      h("div", { class: "head" }, h("h2", null, "Critical checks"), checks.length > 0 && badge("critical", count(checks.length, "check"))), trouble(this.#error),
      !this.#checks ? !this.#error && waiting() : checks.length === 0 ? empty(none)
        : h("ul", { class: "lines" }, checks.slice(0, SHOWN).map((check) => h("li", { key: `${check.Node}/${check.CheckID}` },
          h("p", { class: "what" }, h("span", { class: "badge critical", title: "critical" }, h("span", { class: "mark", "aria-hidden": "true" }, MARKS.critical)), h("strong", null, check.Name || check.CheckID),
            check.ServiceName && ["of ", h("a", { href: toInstance(check.ServiceName, check.Node, check.ServiceID) }, check.ServiceName)], "on ", node(check.Node), check.Since && since(check.Since),
            check.CheckID === "serfHealth" && hintOf(check.Node) && badge("passing", hintOf(check.Node).Reason)),
          h("p", { class: "hint one-line", title: check.Output }, check.Output.trim().split("\n", 1)[0] || "no output")))),
      more > 0 && h("p", { class: "hint" }, `${more} more: `, h("a", { href: listed("nodes", "critical", "checks") }, "nodes"), " and ", h("a", { href: listed("services", "critical", "instances") }, "services"), " with critical checks."));
  }
}

/// Recent changes: the servers' timeline, or without it the changes that the agent has reported since the page was
/// opened. The user can pause the list. Screen readers receive only occasional summaries.
class Feed extends Part {
  #began = Date.now();
  #held = null;
  #isLong = false;
  #seen = feed.items[0];
  #summary = "";
  #due = null;
  /// The events of the timeline. `undefined`: not loaded yet. Null: unavailable.
  #events = undefined;
  /// Whether the list shows the timeline, and the index of its newest event when it began to.
  #isTimeline = false;
  #firstIndex = 0;

  get #items() { return this.#isTimeline ? this.#events : feed.items; }

  start(signal) {
    const heard = () => {
      this.#due ??= setTimeout(() => { this.#due = null; this.#sum(); }, SUMMARY_MS);
      this.update();
    };
    const heardLive = () => this.#isTimeline || heard();
    feed.listeners.add(heardLive);
    followTimeline(signal, (events) => {
      const isNews = this.#isTimeline && events && events[0]?.key !== this.#events[0]?.key;
      this.#events = events;
      this.#chooseSource();
      if (isNews) heard();
      else this.update();
    });
    freshness.listen(() => this.#chooseSource(), signal);
    signal.addEventListener("abort", () => { feed.listeners.delete(heardLive); clearTimeout(this.#due); this.#due = null; });
    aging(() => this.#items.length && this.update(), signal, 1000);
  }

  /// Switches between the timeline and the agent's reports. The timeline needs a leader.
  #chooseSource() {
    const isTimeline = Boolean(this.#events) && (freshness.value.knowsLeader || Boolean(datacenter()));
    if (isTimeline === this.#isTimeline) return;
    this.#isTimeline = isTimeline;
    this.#seen = this.#items[0];
    this.#firstIndex = this.#seen?.Index ?? 0;
    this.#held &&= this.#items;
    this.update();
  }

  #sum() {
    const fresh = this.#after(this.#seen);
    this.#seen = this.#items[0];
    const critical = fresh.filter((change) => change.Is === "critical" && !change.Drained && change.Kind !== "maintenance").length;
    if (!this.#held) this.#summary = `${count(fresh.length, "change")}${critical ? `, ${critical} to critical` : ""}.`;
    this.update();
  }

  /// The changes after the given one.
  #after(change) {
    if (this.#isTimeline) return this.#events.filter((event) => event.Index > (change?.Index ?? 0));
    const at = feed.items.indexOf(change);
    return at < 0 ? feed.items : feed.items.slice(0, at);
  }

  show() {
    const all = this.#held ?? this.#items, shown = this.#isLong ? all : all.slice(0, SHOWN);
    const waits = this.#held ? this.#after(this.#held[0]).length : 0;
    return h("section", { class: "panel", "aria-label": "Recent changes" },
      h("div", { class: "head" }, h("h2", null, "Recent changes"), (this.#isTimeline || !datacenter()) && h("div", { class: "actions" },
        this.#isTimeline && h("a", { class: "quiet", key: "timeline", href: to("timeline") }, "Timeline"),
        h("button", { type: "button", class: "quiet", onClick: () => { this.#held = this.#held ? null : this.#items; this.update(); } },
          this.#held ? `Resume${waits ? ` (${waits} new)` : ""}` : "Pause"))),
      h("p", { class: "unseen", role: "status", "aria-live": "polite" }, this.#summary),
      this.#isTimeline ? (all.length === 0 ? empty("No changes in the last 24 hours, or none that this token may see.")
        : h("ul", { class: "lines" }, shown.map((event) => eventItem(event, event.Index > this.#firstIndex))))
        : this.#events === undefined && freshness.value.knowsLeader && all.length === 0 ? waiting()
        : datacenter() ? empty(`Only agents in ${datacenter()} report its changes.`)
        : feed.isPartial ? empty("This agent copies only the services that its host uses. The page of a server lists all changes.")
        : all.length === 0 ? empty("No changes since this page was opened.")
        : h("ul", { class: "lines" }, shown.map((change) => this.#change(change))),
      all.length > SHOWN && h("p", null, h("button", { type: "button", class: "quiet", "aria-expanded": String(this.#isLong), onClick: () => { this.#isLong = !this.#isLong; this.update(); } },
        this.#isLong ? "Show fewer" : `Show all ${all.length}`)));
  }

  #change(change) {
    // Number each change on arrival, because the same change can occur repeatedly.
    change.key ??= ++Feed.told;
    const stateBadge = (status) => badge(change.Drained ? "drained" : status);
    const isCheck = change.Kind === "check", end = change.Is && MARKS[change.Is] ? stateBadge(change.Is) : h("span", { class: "badge" }, change.Is ?? "removed");
    return h("li", { key: change.key, class: change.at > this.#began ? "fresh" : "" },
      h("p", { class: "what" }, isCheck && change.Was && [stateBadge(change.Was), h("span", { "aria-hidden": "true" }, "→"), h("span", { class: "unseen" }, "to")], isCheck && !change.Was && "new", end,
        isCheck ? [h("strong", null, change.Check || "check"), change.Service && ["of ", service(change.Service)], "on ", node(change.Node)]
          : change.Kind === "service" ? ["service ", service(change.Service), change.ServiceID && change.ServiceID !== change.Service && h("code", null, change.ServiceID), "on ", node(change.Node)] : ["node ", node(change.Node)]),
      h("span", { class: "hint when", title: new Date(change.at).toLocaleTimeString() }, ago(change.at)));
  }
}
Feed.told = 0;

/// The servers. Without permission for the operator endpoints, only the leader is shown. Without a leader these
/// endpoints fail: the agent then says which servers it misses, or else the last response stays visible.
class Servers extends Part {
  #state = null;
  #error = null;
  /// Lictor's version by node. Autopilot has only the version of Consul that a server imitates.
  #versions = new Map();

  start(signal) {
    const again = watch("/v1/operator/autopilot/state", {
      pollMs: POLL_MS, signal,
      take: (state) => { this.#state = state; this.#error = null; this.update(); },
      fail: (error) => {
        if (error.status === 403) this.#state = null;
        this.#error = error;
        this.update();
      },
    });
    const versionsAgain = watch("/v1/lictor/upgrade", {
      pollMs: VERSIONS_MS, signal,
      take: (upgrade) => { this.#versions = new Map(upgrade?.Agents.map((row) => [row.Node, row.Version])); this.update(); },
      // The request above needs the same permission, and reports a failure.
      fail: () => {},
    });
    leader.listen(() => { again(); versionsAgain(); this.update(); }, signal);
    outage.listen(() => this.update(), signal);
    freshness.listen(() => outage.value && this.update(), signal);
  }

  show() {
    const leading = leader.value;
    if (!leading && outage.value?.servers.length) return serversInOutage(outage.value.servers);
    if (!this.#state) return panel("Servers", !this.#error ? waiting() : [
      pairs([["Leader", leading === undefined ? null : leading ? h("code", null, leading) : badge("critical", "no leader")]]),
      this.#error.status === 403 ? h("p", { class: "hint" }, "The list of servers requires a token with operator:read.") : trouble(this.#error)]);
    const servers = Object.values(this.#state.Servers ?? {}).sort((a, b) => a.Name.localeCompare(b.Name)), may = this.#state.FailureTolerance;
    const leads = (server) => server.Address === (leading ?? this.#state.Servers[this.#state.Leader]?.Address);
    const few = (text) => h("span", { class: "narrow-only" }, `${text} `);
    return h("section", { class: "view", "aria-label": "Servers" },
      h("div", { class: "head" }, h("h2", null, "Servers"), h("p", { class: "sub" }, !this.#state.Healthy && [badge("critical", "not healthy"), " "],
        leading === "" ? "No leader: this is the last known state." : may ? `Tolerates the loss of ${count(may, "server")}.` : "Tolerates no loss of a server: writes would stop.")),
      table("Servers", ["Name", "State", "Role", "Address", "Term", "Last index", "Last contact", "Version"], servers, (server) => server.ID, (server) => [
        node(server.Name), server.Healthy ? badge("passing", "healthy") : badge("critical", server.NodeStatus === "alive" ? "lagging" : server.NodeStatus),
        leads(server) ? h("strong", null, "leader") : server.Status === "leader" ? "voter" : server.Status, h("code", null, server.Address), [few("Term"), server.LastTerm], [few("Index"), server.LastIndex],
        [few("Contact"), !milliseconds(server.LastContact) ? "–" : `${duration(milliseconds(server.LastContact))} ago`], [few("Lictor"), this.#versions.get(server.Name) ?? "–"]], "servers"));
  }
}

/// The servers of the catalog, and whether this agent reaches them by gossip.
function serversInOutage(servers) {
  const missing = servers.filter((server) => server.Missing).length;
  return h("section", { class: "view", key: "outage", "aria-label": "Servers" },
    h("div", { class: "head" }, h("h2", null, "Servers"), h("p", { class: "sub" }, missing > 0 && [badge("critical", `${missing} of ${servers.length} missing`), " "],
      `No leader: this is the last known state. It is ${dataAge(freshness.value.ageMs)}.`)),
    table("Servers", ["Name", "State", "Address", "In this agent's gossip"], servers, (server) => server.Node, (server) => [
      node(server.Node), server.Missing ? badge("critical", "missing") : badge("warning", "running"), h("code", null, server.Address), server.Member], "outage-servers"));
}

/// Parses a duration in Go's format: `1m2.5s`, `87ms`.
function milliseconds(text) {
  const units = { h: 3600000, m: 60000, s: 1000, ms: 1, "µs": 0.001, ns: 0.000001 };
  return [...text.matchAll(/([\d.]+)(h|ms|m|s|µs|ns)/g)].reduce((sum, [, number, unit]) => sum + number * units[unit], 0);
}

/// This agent, and the age of its copy of the catalog.
class Agent extends Part {
  start(signal) {
    for (const cell of [agent, freshness, shownIndex]) cell.listen(() => this.update(), signal);
  }

  show() {
    const self = agent.value, isOwn = !datacenter(), { isReachable, knowsLeader, ageMs } = freshness.value;
    return panel("This agent", pairs([
      ["Name", self && (isOwn ? node(self.NodeName) : self.NodeName)], ["Role", self && (self.Server ? "server" : "sidecar")], ["Version", self?.Version], ["Datacenter", self?.Datacenter],
      ["Access control", self && (self.Access ? "on" : "off")],
      ["Catalog copy", !isOwn ? null : !isReachable ? badge("critical", "disconnected") : !knowsLeader ? badge("warning", `no leader; ${dataAge(ageMs)}`)
        : ageMs < 1 ? "current" : dataAge(ageMs)],
      ["Index", isOwn && shownIndex.value ? shownIndex.value : null]]),
    !self && h("p", { class: "hint" }, "This token may not read the details of the agent."));
  }
}

/// The datacenters with the distances of their servers from those of the selected one, estimated from coordinates. A
/// known datacenter whose servers do not respond is shown as lost.
class Datacenters extends Part {
  #list = null;
  #error = null;

  start(signal) {
    watch("/v1/coordinate/datacenters", {
      query: { dc: "" }, pollMs: POLL_MS, signal,
      take: (list) => { this.#list = list ?? []; this.#error = null; this.update(); },
      fail: (error) => { this.#error = error; this.update(); },
    });
    for (const cell of [agent, datacenters, freshness]) cell.listen(() => this.update(), signal);
  }

  show() {
    const own = agent.value?.Datacenter, here = datacenter() || own, servers = (name) => this.#list.find((row) => row.Datacenter === name)?.Coordinates ?? [];
    const isLost = (name) => !servers(name).length || (name === datacenter() && !freshness.value.isAnswering);
    const names = [...new Set([...datacenters.value, ...(this.#list ?? []).map((row) => row.Datacenter)])];
    return panel("Datacenters", trouble(this.#error), !this.#list ? !this.#error && waiting() : h("ul", { class: "lines" }, names.map((name) => {
      const there = servers(name), trip = !here || name === here ? null : roundTripMs(servers(here), there);
      const where = name === here ? h("strong", null, name) : h("a", { href: name === own ? "./" : `./?dc=${encodeURIComponent(name)}` }, name);
      return h("li", { key: name }, h("p", { class: "what" }, where, isLost(name) ? badge("critical", "not responding") : h("span", { class: "hint" }, count(there.length, "server"))),
        h("span", { class: "hint" }, !here || !there.length ? null : name === here ? "selected" : trip === null ? "not measured yet" : `${duration(trip)} round trip`));
    })), names.length > 1 && here && this.#list && h("p", { class: "hint" }, `Median round-trip time between the servers and those of ${here}, estimated from network coordinates.`));
  }
}

/// The median of the estimated round-trip times between two lists of servers, or null without measurements.
function roundTripMs(some, others) {
  const measured = (list) => list.filter(({ Coord: coord }) => coord.Error < ERROR_MAX);
  const trips = measured(some).flatMap((one) => measured(others).filter((other) => one.Segment === other.Segment && one.Coord.Vec.length === other.Coord.Vec.length)
    .map((other) => distanceMs(one.Coord, other.Coord))).sort((a, b) => a - b);
  return trips[trips.length >> 1] ?? null;
}

/// Vivaldi: the distance of the coordinates plus both heights, and both adjustments if the sum stays positive.
function distanceMs(a, b) {
  const raw = Math.hypot(...a.Vec.map((place, axis) => place - b.Vec[axis])) + a.Height + b.Height, adjusted = raw + a.Adjustment + b.Adjustment;
  return 1000 * (adjusted > 0 ? adjusted : raw);
}

customElements.define("overview-mirror", Mirror);
customElements.define("overview-findings", Findings);
customElements.define("overview-tiles", Tiles);
customElements.define("overview-critical", Critical);
customElements.define("overview-feed", Feed);
customElements.define("overview-servers", Servers);
customElements.define("overview-agent", Agent);
customElements.define("overview-datacenters", Datacenters);
customElements.define("view-overview", Overview);

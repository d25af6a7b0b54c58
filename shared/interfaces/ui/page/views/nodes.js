// Nodes: the list, and a single node with its checks, services, sessions and distances to other nodes.

import { AGENTLESS, checkList, checkTexts } from "../lib/check.js";
import { h, Part } from "../lib/dom.js";
import { agent, ask, datacenter, isUnaskable, leader, part } from "../lib/api.js";
import { maintenanceExample } from "../lib/examples.js";
import { watch } from "../lib/live.js";
import { hintOf, outage, reasonOf, stateOptions } from "../lib/outage.js";
import { go, look, place, to, toInstance, withQuery } from "../lib/route.js";
import { badge, choice, confirm, counts, empty, field, form, head, isSameName, matches, menu, pairs, panel, rowTags, search, socket, some, table, tell, trouble, waiting } from "../lib/parts.js";
import { may, permissions, readOnly } from "../lib/permissions.js";
import { checksOf, checkState, hostState, ORDER, state, STATES, tally, worst } from "../lib/states.js";
import "./nodes/distances.js";
import { Drains } from "./services/drains.js";
import { deregister, hasAgent, removeAllAgentless } from "./services/removal.js";
import { endSession, ending } from "./sessions.js";

/// The options of the filter by the worst check, including those of services.
const CHECKS = [["", "Any checks"], ["critical", "A critical check"], ["drained", "A drain"], ["warning", "At worst a warning"], ["passing", "All checks pass"]];
const TABLES = ["nodes", "services", "checks"];
/// Number of checks of a node that are shown before the user expands the list.
const MOST_CHECKS = 20;
const MAINTENANCE = "_node_maintenance";

const currentState = (row) => hintOf(row.Node)?.State ?? row.OwnState;
const isDrain = (check) => check.ServiceID && checkState(check) === "drained";
const hasChecks = (row, wanted) => (wanted === "drained" ? checksOf(row).drained > 0 : worst(row) === wanted);
const texts = (meta) => Object.entries(meta ?? {}).filter(([, value]) => value !== "").map(([name, value]) => `${name}:${value}`);
const role = (name) => name && h("span", { class: "badge" }, h("span", { class: "mark", "aria-hidden": "true" }, name === "leader" ? "★" : "●"), name);

/// Watches which nodes are servers. Calls `take` with a map from node names to `leader` or `server`.
function followServers(signal, take) {
  let servers = [], areMembers = false;
  const mark = () => take(new Map(servers.map(([name, address]) => [name, address === leader.value ? "leader" : "server"])));
  const know = (found) => { servers = found; mark(); };
  watch("/v1/catalog/service/consul", {
    query: { uncounted: true }, tables: ["services"], service: "consul", signal,
    take: (rows) => {
      if (rows?.length) return know(rows.map((row) => [row.Node, socket(row.ServiceAddress || row.Address, row.ServicePort)]));
      // A token without permission for this service may still read the members.
      if (areMembers || datacenter()) return;
      areMembers = true;
      const isServer = (member) => member.Tags.role === "consul";
      watch("/v1/agent/members", { tables: ["nodes"], signal, take: (members) => know(members.filter(isServer).map((member) => [member.Name, socket(member.Addr, member.Tags.port)])) });
    },
  });
  leader.listen(mark, signal);
}

class Nodes extends Part {
  start(signal) {
    place.listen(() => (place.value.names[0] === "nodes" ? this.update() : null), signal);
  }

  show() {
    const name = place.value.names[1];
    return name ? h("node-page", { key: `node ${name}`, class: "view", ".name": name }) : h("node-list", { key: "", class: "view" });
  }
}

class NodeList extends Part {
  #rows = null;
  #error = null;
  #servers = new Map();

  start(signal) {
    watch("/v1/internal/ui/nodes", {
      query: { summary: true }, tables: TABLES, signal,
      take: (rows) => { this.#rows = rows ?? []; this.#error = null; this.update(); },
      fail: (error) => { this.#error = error; this.update(); },
    });
    followServers(signal, (servers) => { this.#servers = servers; this.update(); });
    for (const cell of [place, outage]) cell.listen(() => this.update(), signal);
  }

  show() {
    const query = place.value.query;
    const filter = query.get("filter") ?? "", wanted = query.get("state") ?? "", sort = query.get("sort") ?? "state";
    const all = this.#rows ?? [];
    const checks = query.get("checks") ?? "";
    const rows = all.filter((row) => (!wanted || currentState(row) === wanted) && (!checks || hasChecks(row, checks))
      && (!filter || matches(filter, [row.Node, row.Address, this.#servers.get(row.Node) ?? "", ...texts(row.Meta)])));
    if (sort === "state") rows.sort((a, b) => ORDER[currentState(a)] - ORDER[currentState(b)] || a.Node.localeCompare(b.Node));
    if (sort === "services") rows.sort((a, b) => b.Services - a.Services || a.Node.localeCompare(b.Node));
    return [
      head("Nodes", { sub: this.#rows && (rows.length === all.length ? some(all.length, "node") : `${rows.length} of ${some(all.length, "node")}`) }),
      h("div", { class: "bar" },
        search(filter, (text) => look({ filter: text }), "Name, address or key:value"),
        menu("Checks", CHECKS, checks, (value) => look({ checks: value })),
        choice("State", stateOptions(wanted), wanted, (value) => look({ state: value })),
        choice("Order", [["state", "By state"], ["name", "By name"], ["services", "By services"]], sort, (value) => look({ sort: value === "state" ? null : value }))),
      trouble(this.#error),
      !this.#rows ? !this.#error && waiting()
        : rows.length === 0 ? empty(all.length ? "No matching nodes." : "No nodes, or none that this token may see.")
        : table("Nodes", ["Node", "State", "Address", "Services", "All checks", "Metadata"], rows, (row) => row.Node, (row) => [
          h("span", { class: "long" }, h("a", { href: to("nodes", row.Node) }, row.Node), " ", role(this.#servers.get(row.Node))), badge(currentState(row)),
          row.Node === AGENTLESS ? h("span", { class: "hint" }, "not a host") : h("code", null, row.Address),
          some(row.Services, "service"), reasonOf(hintOf(row.Node)) ?? counts(checksOf(row)), rowTags(texts(row.Meta), filter),
        ], "nodes"),
    ];
  }
}

class NodePage extends Part {
  name = "";
  #node;
  #error = null;
  #servers = new Map();
  #sessions = null;
  #sessionError = null;
  #isWhole = false;
  /// Null until the node has a drained instance, because the list has the drains of all nodes.
  #drains = null;

  start(signal) {
    // A node that no path can name is taken from the lists, so that it can still be inspected and removed.
    const usesLists = isUnaskable(this.name);
    const isOwn = (row) => isSameName(row.Node, this.name);
    watch(usesLists ? "/v1/internal/ui/nodes" : `/v1/internal/ui/node/${part(this.name)}`, {
      query: { since: "1" },
      tables: TABLES, node: this.name, signal,
      take: (body) => {
        this.#node = usesLists ? body?.find(isOwn) ?? null : body;
        this.#error = null;
        if (this.#drains) this.#drains.reload();
        else if (this.#node?.Checks?.some(isDrain)) this.#drains = new Drains("", signal, () => this.update());
        this.update();
      },
      fail: (error) => { this.#error = error; this.update(); },
    });
    watch(usesLists ? "/v1/session/list" : `/v1/session/node/${part(this.name)}`, {
      signal,
      take: (rows) => { this.#sessions = rows?.filter(isOwn) ?? []; this.#sessionError = null; this.update(); },
      fail: (error) => { this.#sessionError = error; this.update(); },
    });
    followServers(signal, (servers) => { this.#servers = servers; this.update(); });
    for (const cell of [place, agent, permissions, outage]) cell.listen(() => this.update(), signal);
  }

  show() {
    const node = this.#node, back = [to("nodes"), "Nodes"];
    if (!node) return [head(this.name, { back }), trouble(this.#error) ?? (node === undefined ? waiting() : empty("This node does not exist, or this token may not see it."))];
    const checks = node.Checks ?? [], services = node.Services ?? [];
    if (node.Node === AGENTLESS) return this.#agentless(node, services, checks);
    const hint = hintOf(node.Node);
    return [
      head(node.Node, {
        back, sub: [badge(hint?.State ?? hostState(checks, services)), " ", hint && [reasonOf(hint), " "], role(this.#servers.get(node.Node)), " ", counts(tally(checks.map(checkState))), ` of ${some(checks.length, "check")}, ${some(services.length, "service")}`],
        actions: [readOnly("node", node.Node), h("a", { class: "button", href: withQuery(to("timeline"), { node: node.Node }) }, "Timeline"),
          this.#drains?.hostButton(node.Node),
          may("write", "node", node.Node) && [this.#maintenance(checks), node.Node !== agent.value?.NodeName && h("button", { type: "button", class: "danger", onClick: () => this.#remove(node) }, "Remove …")]],
      }),
      trouble(this.#error),
      h("div", { class: "grid", key: "grid" },
        panel("About", pairs([["Address", h("code", null, node.Address)], ["ID", node.ID && h("code", null, node.ID)],
          ...Object.entries(node.TaggedAddresses ?? {}).map(([name, value]) => [`Address: ${name}`, h("code", null, value)]),
          ...Object.entries(node.Meta ?? {}).map(([name, value]) => [`Meta: ${name}`, value && h("code", null, value)])])),
        h("node-distances", { class: "panel", key: "distances", ".name": node.Node })),
      this.#checks(checks),
      this.#services(node, services, checks),
      this.#locks(),
    ];
  }

  #agentless(node, services, checks) {
    const remove = h("button", { type: "button", class: "danger", onClick: () => removeAllAgentless(services.length) }, "Remove all …");
    const timeline = h("a", { class: "button", href: withQuery(to("timeline"), { node: node.Node }) }, "Timeline");
    return [
      head(node.Node, { back: [to("nodes"), "Nodes"], sub: some(services.length, "instance"), actions: [timeline, may("write", "node", node.Node) && remove] }),
      trouble(this.#error),
      h("p", { class: "notice" }, "This node is not a host. It holds the instances that applications without an agent have registered (agentless.registrations). ",
        "Each has its own address. To remove one, open it."),
      this.#services(node, services, checks),
      this.#checks(checks),
      this.#sessions?.length > 0 && this.#locks(),
    ];
  }

  #checks(all) {
    const wanted = place.value.query.get("state") ?? "";
    const filter = place.value.query.get("filter") ?? "";
    const checks = all.filter((check) => (!wanted || checkState(check) === wanted) && matches(filter, checkTexts(check)))
      .sort((a, b) => ORDER[checkState(a)] - ORDER[checkState(b)] || (a.ServiceName ?? "").localeCompare(b.ServiceName ?? "") || a.CheckID.localeCompare(b.CheckID));
    return h("section", { class: "panel", key: "checks", "aria-label": "Checks" },
      h("div", { class: "bar" }, h("h2", null, "Checks"), search(filter, (text) => look({ filter: text }), "Name, service or output"), choice("State", STATES, wanted, (value) => look({ state: value }))),
      !checks.length && empty(all.length ? "No matching checks." : "No checks: the node counts as passing."),
      checkList(this.#node, checks.slice(0, this.#isWhole ? checks.length : MOST_CHECKS)),
      checks.length > MOST_CHECKS && h("div", { key: "more" }, h("button", { type: "button", class: "quiet", "aria-expanded": String(this.#isWhole),
        onClick: () => { this.#isWhole = !this.#isWhole; this.update(); } }, this.#isWhole ? "Show fewer" : `Show all ${checks.length} checks`)));
  }

  #services(node, services, checks) {
    // A table draws its rows again only for a new array.
    const rows = services.map((service) => ({ ...service, hint: hintOf(node.Node, service.ID) }));
    return h("section", { class: "view", key: "services", "aria-label": "Services" }, h("h2", null, "Services"),
      !services.length ? empty("No services, or none that this token may see.")
        : table("Services", ["Instance", "State", "Service", "Address", "Tags"], rows, (service) => service.ID, (service) => [
          h("a", { class: "long", href: toInstance(service.Service, node.Node, service.ID) }, service.ID),
          badge(service.hint?.State ?? state(checks.filter((check) => !check.ServiceID || check.ServiceID === service.ID))), h("a", { class: "long", href: to("services", service.Service) }, service.Service),
          h("code", null, socket(service.Address || node.Address, service.Port)), reasonOf(service.hint) ?? rowTags(service.Tags, "", 20),
        ], "of-node"));
  }

  #locks() {
    // A table draws its rows again only for a new array, and the permission for their buttons arrives later.
    const rows = this.#sessions?.slice();
    return h("section", { class: "view", key: "sessions", "aria-label": "Sessions" }, h("h2", null, "Sessions"), trouble(this.#sessionError),
      !this.#sessions ? !this.#sessionError && waiting()
        : !this.#sessions.length ? empty("No sessions, or none that this token may see.")
        : table("Sessions", ["Session", "ID", "When it ends", "TTL", "Action"], rows, (session) => session.ID, (session) => [
          h("a", { href: to("sessions", session.ID) }, session.Name || "(no name)"), h("code", null, session.ID), ending(session), session.TTL || "no TTL",
          may("write", "session", session.Node) && h("button", { type: "button", class: "quiet", "aria-label": `End session ${session.Name || session.ID}`, onClick: () => endSession(session) }, "End …"),
        ], "node-sessions"));
  }

  #maintenance(checks) {
    const isIn = checks.some((check) => check.CheckID === MAINTENANCE);
    if (datacenter() || this.#node.Node !== agent.value?.NodeName) {
      // Nodes without an agent have no command for maintenance.
      return hasAgent(checks) && h("span", { class: "hint" }, "For maintenance, run on its host: ", maintenanceExample(isIn));
    }
    if (isIn) return h("button", { type: "button", onClick: () => this.#set(false).catch((error) => tell(error.message, "critical")) }, "End maintenance");
    return h("button", { type: "button", onClick: () => {
      let reason = "";
      form("Maintenance", () => [h("p", null, `All services of ${this.#node.Node} will count as drained, and be excluded from lookups of healthy instances, until maintenance ends.`),
        field("Reason", h("input", { type: "text", autofocus: true, onInput: (event) => { reason = event.target.value; } }))],
      () => this.#set(true, reason), { action: "Start maintenance" });
    } }, "Maintenance …");
  }

  async #set(enable, reason = "") {
    await ask("/v1/agent/maintenance", { method: "PUT", query: { enable: String(enable), reason } });
    tell(enable ? "Maintenance of this node has started." : "Maintenance of this node has ended.");
  }

  async #remove(node) {
    const isAlive = node.Checks?.some((check) => check.CheckID === "serfHealth" && check.Status === "passing");
    let outlook = "It has no agent, so it returns only if a program registers it again.";
    if (isAlive) outlook = "Its agent is running and will register it again: stop the agent first.";
    else if (hasAgent(node.Checks)) outlook = "If its agent is still running, it will register the node again.";
    const text = `This also removes ${some(node.Services?.length ?? 0, "service")} and ${some(node.Checks?.length ?? 0, "check")} of ${node.Node}. Its sessions end, and the keys they hold are released or deleted. ${outlook}`;
    if (!await confirm("Remove this node?", text, "Remove")) return;
    try {
      await deregister({ Node: node.Node });
      tell(`Removed ${node.Node}.`);
      go(to("nodes"));
    } catch (error) { tell(error.message, "critical"); }
  }
}

customElements.define("node-list", NodeList);
customElements.define("node-page", NodePage);
customElements.define("view-nodes", Nodes);

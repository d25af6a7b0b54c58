// Services: the list, and a single service with its instances and consumers.

import { AGENTLESS, checkList } from "../lib/check.js";
import { h, Part } from "../lib/dom.js";
import { agent, ask, datacenter, part } from "../lib/api.js";
import { watch } from "../lib/live.js";
import { look, place, to } from "../lib/route.js";
import { badge, choice, counts, empty, field, form, head, line, matches, pairs, panel, search, shell, table, tabs, tags, tell, trouble, waiting } from "../lib/parts.js";
import "./services/consumers.js";
import { Drains, isDrained } from "./services/drains.js";
import { HealthHistory } from "./services/health.js";
import { isDnsName, Why } from "./services/why.js";

const ORDER = { critical: 0, warning: 1, passing: 2 };
const STATES = [["", "All"], ["critical", "Critical"], ["warning", "Warning"], ["passing", "Passing"]];

const byName = new Intl.Collator("en", { numeric: true });

const worst = (row) => (row.ChecksCritical ? "critical" : row.ChecksWarning ? "warning" : "passing");
/// The worst state of an instance's checks.
const state = (checks) => checks.reduce((all, check) => (ORDER[check.Status] < ORDER[all] ? check.Status : all), "passing");

class Services extends Part {
  start(signal) {
    place.listen(() => (place.value.names[0] === "services" ? this.update() : null), signal);
  }

  show() {
    const name = place.value.names[1];
    return name ? h("service-page", { key: name, class: "view", ".name": name }) : h("service-list", { key: "", class: "view" });
  }
}

class ServiceList extends Part {
  #rows = null;
  #error = null;

  start(signal) {
    watch("/v1/internal/ui/services", {
      tables: ["services", "checks", "nodes"], signal,
      take: (rows) => { this.#rows = rows ?? []; this.#error = null; this.update(); },
      fail: (error) => { this.#error = error; this.update(); },
    });
    place.listen(() => this.update(), signal);
  }

  show() {
    const query = place.value.query;
    const filter = query.get("filter") ?? "", wanted = query.get("state") ?? "", sort = query.get("sort") ?? "name";
    const all = this.#rows ?? [];
    const rows = all.filter((row) => (!wanted || worst(row) === wanted) && (!filter || matches(filter, [row.Name, ...(row.Tags ?? [])])));
    if (sort === "state") rows.sort((a, b) => ORDER[worst(a)] - ORDER[worst(b)] || a.Name.localeCompare(b.Name));
    if (sort === "instances") rows.sort((a, b) => b.InstanceCount - a.InstanceCount || a.Name.localeCompare(b.Name));
    return [
      head("Services", { sub: this.#rows && (rows.length === all.length ? `${all.length} ${all.length === 1 ? "service" : "services"}` : `${rows.length} of ${all.length} services`) }),
      h("div", { class: "bar" },
        search(filter, (text) => look({ filter: text }), "Name or tag"),
        choice("State", STATES, wanted, (value) => look({ state: value })),
        choice("Order", [["name", "By name"], ["state", "By state"], ["instances", "By size"]], sort, (value) => look({ sort: value === "name" ? null : value }))),
      trouble(this.#error),
      !this.#rows ? !this.#error && waiting()
        : rows.length === 0 ? empty(all.length ? "No matching services." : "No services, or none that this token may see.")
        : table("Services", ["Name", "State", "Instances", "Checks", "Tags"], rows, (row) => row.Name, (row) => [
          h("a", { href: to("services", row.Name) }, row.Name), badge(worst(row)),
          `${row.InstanceCount} on ${row.Nodes.length} ${row.Nodes.length === 1 ? "node" : "nodes"}`,
          counts(row.ChecksPassing, row.ChecksWarning, row.ChecksCritical), tags(row.Tags),
        ], "services"),
    ];
  }
}

/// The instances sorted by ID, each with its state and a unique key.
function instances(rows) {
  const all = rows.map((row) => ({ ...row, state: state(row.Checks), key: `${row.Node.Node}/${row.Service.ID}` }));
  return all.sort((a, b) => byName.compare(a.Service.ID, b.Service.ID) || byName.compare(a.Node.Node, b.Node.Node));
}

class ServicePage extends Part {
  name = "";
  #rows = null;
  #tags = [];
  #error = null;
  #open = new Set();
  #history = null;
  #drains = null;
  #why = null;

  start(signal) {
    this.#history = new HealthHistory(this.name, signal, () => this.update());
    this.#drains = new Drains(this.name, signal, () => this.update());
    this.#why = new Why(this.name, signal, () => this.update());
    watch(`/v1/health/service/${part(this.name)}`, {
      query: { since: "1", uncounted: true },
      tables: ["services", "checks", "nodes"], service: this.name, signal,
      take: (rows) => this.#take(rows ?? []),
      fail: (error) => { this.#error = error; this.update(); },
    });
    for (const cell of [place, agent]) cell.listen(() => this.update(), signal);
  }

  /// Expensive work for thousands of instances is done once per response, not at each keystroke.
  #take(rows) {
    if (this.#rows) for (const dependent of [this.#drains, this.#why]) dependent.reload();
    this.#rows = instances(rows);
    this.#tags = [...new Set(this.#rows.flatMap((row) => row.Service.Tags))].sort();
    this.#history.follow(this.#rows);
    this.#error = null;
    this.update();
  }

  show() {
    const query = place.value.query, isConsumers = place.value.names[2] === "consumers";
    const filter = query.get("filter") ?? "", wanted = query.get("state") ?? "";
    const all = this.#rows ?? [];
    const hasHistory = this.#history.isAvailable;
    const count = (status) => all.filter((row) => row.state === status).length;
    const rows = all.filter((row) => (!wanted || row.state === wanted)
      && (!filter || matches(filter, [row.Service.ID, row.Node.Node, row.Service.Address, row.Node.Address, ...row.Service.Tags])));
    return [
      head(this.name, { back: [to("services"), "Services"], sub: this.#rows && [counts(count("passing"), count("warning"), count("critical")), ` of ${all.length} ${all.length === 1 ? "instance" : "instances"} `, tags(this.#tags, 20)] }),
      tabs("Parts of the service", [["Instances", to("services", this.name), !isConsumers], ["Consumers", to("services", this.name, "consumers"), isConsumers]]),
      trouble(this.#error),
      !isConsumers && [this.#why.notice(), this.#drains.list()],
      isConsumers ? h("service-consumers", { key: "consumers", class: "view", ".name": this.name })
        : !this.#rows ? !this.#error && waiting() : all.length === 0 ? empty("No instances, or none that this token may see.") : [
        this.#ways(),
        h("div", { class: "bar", key: "bar" }, search(filter, (text) => look({ filter: text }), "Instance, node, address or tag"), choice("State", STATES, wanted, (value) => look({ state: value }))),
        table("Instances", ["Instance", "State", "Address", "Node", "Checks", "Tags", ...(hasHistory ? ["Last 24 hours"] : []), "Action"], rows, (row) => row.key, (row) => [
          h("button", { type: "button", class: "quiet", "aria-expanded": String(this.#open.has(row.key)), onClick: () => this.#toggle(row.key) }, this.#open.has(row.key) ? "▾ " : "▸ ", row.Service.ID),
          badge(row.state, isDrained(row) ? "drained" : row.state), h("code", null, `${row.Service.Address || row.Node.Address}:${row.Service.Port}`),
          h("a", { href: to("nodes", row.Node.Node) }, row.Node.Node),
          counts(...["passing", "warning", "critical"].map((status) => row.Checks.filter((check) => check.Status === status).length)),
          tags(row.Service.Tags), ...(hasHistory ? [this.#history.bar(row)] : []), this.#drains.button(row),
        ], hasHistory ? "instances with-history" : "instances"),
        this.#history.legend(),
        all.filter((row) => this.#open.has(row.key)).map((row) => this.#instance(row)),
      ],
    ];
  }

  #toggle(key) {
    if (!this.#open.delete(key)) this.#open.add(key);
    this.update();
  }

  /// Commands to look up the service.
  #ways() {
    const dc = datacenter(), domain = agent.value?.Domain || "consul", template = agent.value?.DashboardURL;
    const name = `${this.name}.service.${dc ? `${dc}.` : ""}${domain}`;
    return panel("Example queries",
      isDnsName(this.name) && line(`dig @127.0.0.1 -p ${agent.value?.DNSPort || 8600} ${name} SRV`),
      line(`curl ${shell(`${location.origin}/v1/health/service/${part(this.name)}?passing${dc ? `&dc=${part(dc)}` : ""}`)}`),
      template && h("p", null, h("a", { href: template.replaceAll("{{Service.Name}}", part(this.name)).replaceAll("{{Datacenter}}", part(dc || agent.value.Datacenter)), rel: "noreferrer" }, "Dashboard of this service")));
  }

  #instance({ Node: node, Service: service, Checks: checks, key }) {
    const weights = service.Weights ?? {};
    return h("section", { class: "panel", key: `open ${key}`, "aria-label": `Instance ${service.ID}` },
      h("div", { class: "head" }, h("h2", null, service.ID), h("div", { class: "actions" }, this.#maintenance(node, service, checks),
        h("button", { type: "button", class: "quiet", onClick: () => this.#toggle(key) }, "Close"))),
      pairs([["Node", h("a", { href: to("nodes", node.Node) }, node.Node)], ["Address", h("code", null, `${service.Address || node.Address}:${service.Port}`)],
        ["Weights", `${weights.Passing} passing, ${weights.Warning} warning`], ["Tags", service.Tags.length ? tags(service.Tags, 50) : null],
        ...Object.entries(service.Meta ?? {}).map(([name, value]) => [`Meta: ${name}`, h("code", null, value)]),
        ["Last changed", `at index ${service.ModifyIndex}`]]),
      checkList(node, checks, service.Service));
  }

  #maintenance(node, service, checks) {
    const isIn = checks.some((check) => check.CheckID === `_service_maintenance:${service.ID}`);
    if (datacenter() || node.Node !== agent.value?.NodeName) {
      const where = node.Node === AGENTLESS ? "at an agent with agentless.registrations" : "on its host";
      return h("span", { class: "hint" }, `For maintenance, run ${where}: `, h("code", null, `lictor maint -${isIn ? "disable" : "enable"} -service=${shell(service.ID)}`));
    }
    if (isIn) return h("button", { type: "button", onClick: () => this.#set(service.ID, false, "") }, "End maintenance");
    return h("button", { type: "button", onClick: () => {
      let reason = "";
      form("Maintenance", () => [h("p", null, `${service.ID} will be critical, and excluded from lookups of healthy instances, until maintenance ends.`),
        field("Reason", h("input", { type: "text", autofocus: true, onInput: (event) => { reason = event.target.value; } }))],
      () => this.#set(service.ID, true, reason), { action: "Start maintenance" });
    } }, "Maintenance …");
  }

  async #set(id, enable, reason) {
    try {
      await ask(`/v1/agent/service/maintenance/${part(id)}`, { method: "PUT", query: { enable: String(enable), reason } });
      tell(enable ? `Maintenance of ${id} has started.` : `Maintenance of ${id} has ended.`);
    } catch (error) {
      if (enable) throw error;
      tell(error.message, "critical");
    }
    return true;
  }
}

customElements.define("service-list", ServiceList);
customElements.define("service-page", ServicePage);
customElements.define("view-services", Services);

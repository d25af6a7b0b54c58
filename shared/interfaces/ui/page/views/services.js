// Services: the list, and a single service with its instances and consumers.

import { h, Part } from "../lib/dom.js";
import { agent, datacenter, isUnaskable, NameError, part } from "../lib/api.js";
import { watch } from "../lib/live.js";
import { look, place, to, toInstance, withQuery } from "../lib/route.js";
import { badge, choice, counts, empty, head, isSameName, line, matches, menu, panel, rowTags, search, shell, table, tabs, tags, trouble, waiting } from "../lib/parts.js";
import { may, permissions, readOnly } from "../lib/permissions.js";
import { ORDER, serviceBadge, serviceState, state, STATES, worst } from "../lib/states.js";
import "./services/consumers.js";
import { Drains, isDrained } from "./services/drains.js";
import { HealthHistory } from "./services/health.js";
import { addressOf, instanceBadge, instancePage, instanceTexts } from "./services/instance.js";
import { isDnsName, Why } from "./services/why.js";

const SERVICE_STATES = STATES.toSpliced(1, 0, ["down", "Down"]);

const byName = new Intl.Collator("en", { numeric: true });

class Services extends Part {
  start(signal) {
    place.listen(() => (place.value.names[0] === "services" ? this.update() : null), signal);
  }

  show() {
    const name = place.value.names[1];
    if (name && isUnaskable(name)) {
      const remedy = "Register the service under another name. The views of its nodes list its instances.";
      return [head(name, { back: [to("services"), "Services"] }), trouble(new NameError(name, remedy))];
    }
    return name ? h("service-page", { key: name, class: "view", ".name": name }) : h("service-list", { key: "", class: "view" });
  }
}

class ServiceList extends Part {
  #rows = null;
  #error = null;

  start(signal) {
    watch("/v1/internal/ui/services", {
      query: { instances: true }, tables: ["services", "checks", "nodes"], signal,
      take: (rows) => { this.#rows = rows ?? []; this.#error = null; this.update(); },
      fail: (error) => { this.#error = error; this.update(); },
    });
    place.listen(() => this.update(), signal);
  }

  show() {
    const query = place.value.query;
    const filter = query.get("filter") ?? "", wanted = query.get("state") ?? "", sort = query.get("sort") ?? "state";
    const all = this.#rows ?? [];
    const source = query.get("source") ?? "";
    const sources = [...new Set(all.flatMap((row) => row.ExternalSources ?? []))].sort();
    const rows = all.filter((row) => (!wanted || worst(row) === wanted || serviceState(row) === wanted)
      && (!source || row.ExternalSources?.includes(source))
      && (!filter || matches(filter, [row.Name, ...(row.Tags ?? [])])));
    if (sort === "state") rows.sort((a, b) => ORDER[serviceState(a)] - ORDER[serviceState(b)]);
    if (sort === "instances") rows.sort((a, b) => b.InstanceCount - a.InstanceCount || a.Name.localeCompare(b.Name));
    return [
      head("Services", { sub: this.#rows && (rows.length === all.length ? `${all.length} ${all.length === 1 ? "service" : "services"}` : `${rows.length} of ${all.length} services`) }),
      h("div", { class: "bar" },
        search(filter, (text) => look({ filter: text }), "Name or tag"),
        (source || sources.length > 0) && menu("Source", [["", "Any source"], ...sources.map((name) => [name, name])], source, (value) => look({ source: value })),
        choice("State", SERVICE_STATES, wanted, (value) => look({ state: value })),
        choice("Order", [["state", "By state"], ["name", "By name"], ["instances", "By size"]], sort, (value) => look({ sort: value === "state" ? null : value }))),
      trouble(this.#error),
      !this.#rows ? !this.#error && waiting()
        : rows.length === 0 ? empty(all.length ? "No matching services." : "No services, or none that this token may see.")
        : table("Services", ["Name", "State", "Instances", "Checks", "Tags"], rows, (row) => row.Name, (row) => [
          h("a", { class: "long", href: to("services", row.Name) }, row.Name), serviceBadge(row),
          `${row.InstanceCount} on ${row.Nodes.length} ${row.Nodes.length === 1 ? "node" : "nodes"}`,
          counts(row.ChecksPassing, row.ChecksWarning, row.ChecksCritical), rowTags(row.Tags, filter),
        ], "services"),
    ];
  }
}

/// The instances sorted by state and ID, each with its state and a unique key. A drained one is not sorted as failing.
function instances(rows) {
  const all = rows.map((row) => ({ ...row, state: state(row.Checks), key: `${row.Node.Node}/${row.Service.ID}` }));
  const rank = (row) => ORDER[isDrained(row) ? "passing" : row.state];
  return all.sort((a, b) => rank(a) - rank(b) || byName.compare(a.Service.ID, b.Service.ID) || byName.compare(a.Node.Node, b.Node.Node));
}

class ServicePage extends Part {
  name = "";
  #rows = null;
  #tags = [];
  #error = null;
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
    for (const cell of [place, agent, permissions]) cell.listen(() => this.update(), signal);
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
    if (place.value.names[2] === "instance") return this.#instance();
    const query = place.value.query, isConsumers = place.value.names[2] === "consumers";
    const filter = query.get("filter") ?? "", wanted = query.get("state") ?? "";
    const all = this.#rows ?? [];
    const hasHistory = this.#history.isAvailable;
    const mayDrain = may("write", "service", this.name);
    const count = (status) => all.filter((row) => row.state === status).length;
    const rows = all.filter((row) => (!wanted || row.state === wanted)
      && (!filter || matches(filter, instanceTexts(row))));
    return [
      head(this.name, {
        back: [to("services"), "Services"],
        sub: this.#rows && [all.length > 0 && count("critical") === all.length && [badge("down"), " "],
          counts(count("passing"), count("warning"), count("critical")), ` of ${all.length} ${all.length === 1 ? "instance" : "instances"} `, tags(this.#tags, 20)],
        actions: [readOnly("service", this.name), h("a", { class: "button", href: withQuery(to("timeline"), { service: this.name }) }, "Timeline")],
      }),
      tabs("Parts of the service", [["Instances", to("services", this.name), !isConsumers], ["Consumers", to("services", this.name, "consumers"), isConsumers]]),
      trouble(this.#error),
      !isConsumers && [this.#why.notice(), this.#drains.list()],
      isConsumers ? h("service-consumers", { key: "consumers", class: "view", ".name": this.name })
        : !this.#rows ? !this.#error && waiting() : all.length === 0 ? empty("No instances, or none that this token may see.") : [
        this.#ways(),
        h("div", { class: "bar", key: "bar" }, search(filter, (text) => look({ filter: text }), "Instance, node, address, tag, key:value or check"), choice("State", STATES, wanted, (value) => look({ state: value }))),
        rows.length === 0 ? empty("No matching instances.")
          : table("Instances", ["Instance and tags", "State and checks", "Node and address", hasHistory && "Last 24 hours", mayDrain && "Action"].filter(Boolean), rows, (row) => row.key, (row) => [
            [h("a", { class: "long", href: toInstance(this.name, row.Node.Node, row.Service.ID) }, row.Service.ID), rowTags(row.Service.Tags, filter, 50)],
            [instanceBadge(row), counts(...["passing", "warning", "critical"].map((status) => row.Checks.filter((check) => check.Status === status).length))],
            [h("a", { class: "long", href: to("nodes", row.Node.Node) }, row.Node.Node), h("code", null, addressOf(row))],
            ...(hasHistory ? [this.#history.bar(row)] : []), ...(mayDrain ? [this.#drains.button(row)] : []),
          ], "instances"),
        this.#history.legend(),
      ],
    ];
  }

  #instance() {
    const node = place.value.query.get("node") ?? "";
    const id = place.value.query.get("id") ?? "";
    const row = this.#rows?.find((each) => isSameName(each.Node.Node, node) && isSameName(each.Service.ID, id));
    document.title = `${id} · ${this.name} · Lictor`;
    if (row) return [trouble(this.#error), instancePage(row, this.#drains, this.#history)];
    return [
      head(id || "Instance", { back: [to("services", this.name), this.name] }),
      trouble(this.#error) ?? (!this.#rows ? waiting() : empty("This instance is not registered, or this token may not see it. ",
        h("a", { href: withQuery(to("timeline"), { service: this.name, node }) }, "Show the timeline"))),
    ];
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
}

customElements.define("service-list", ServiceList);
customElements.define("service-page", ServicePage);
customElements.define("view-services", Services);

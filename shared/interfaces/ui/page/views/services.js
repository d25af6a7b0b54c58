// Services: the list, and a single service with its instances and consumers.

import { AGENTLESS } from "../lib/check.js";
import { h, Part } from "../lib/dom.js";
import { agent, datacenter, isUnaskable, NameError, part } from "../lib/api.js";
import { curlExample, digExample, examplesHint } from "../lib/examples.js";
import { watch } from "../lib/live.js";
import { currentInstances, currentState, currentVacancies, hintOf, hintsOf, outage, reasonOf, stateOptions } from "../lib/outage.js";
import { look, place, to, toInstance, withQuery } from "../lib/route.js";
import { badge, choice, counts, empty, head, isSameName, matches, menu, panel, rowTags, search, some, table, tabs, tags, trouble, waiting } from "../lib/parts.js";
import { may, permissions, readOnly } from "../lib/permissions.js";
import { checksOf, checkState, ORDER, SERVICE_STATES, serviceState, state, tally } from "../lib/states.js";
import "./services/consumers.js";
import { Drains } from "./services/drains.js";
import { HealthHistory } from "./services/health.js";
import { addressOf, instancePage, instanceTexts } from "./services/instance.js";
import { removeButton } from "./services/removal.js";
import { Roles, vacancyText } from "./services/roles.js";
import { isDnsName, Why } from "./services/why.js";

/// The options of the filter for services that have an instance in a state.
const instanceOptions = (wanted) => stateOptions(wanted).map(([name]) => [name, name ? `A ${name} instance` : "Any instances"]);

const byName = new Intl.Collator("en", { numeric: true });

/// The summary of a service, with its state and the tally of its instances.
function classified(row) {
  return { ...row, instances: currentInstances(row), state: currentState(row) };
}

/// The vacant roles, and the instances that do not pass, in words.
function exceptions(row) {
  const states = ["critical", "doubted", "drained", "warning"].filter((name) => row.instances[name]);
  const numbers = states.map((name, at) => `${row.instances[name]}${at === 0 ? ` of ${row.InstanceCount}` : ""} ${name}`);
  const roles = currentVacancies(row);
  return (roles.length > 0 ? [vacancyText(roles), ...numbers] : numbers).join(", ");
}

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
      take: (rows) => { this.#rows = (rows ?? []).map(classified); this.#error = null; this.update(); },
      fail: (error) => { this.#error = error; this.update(); },
    });
    place.listen(() => this.update(), signal);
    outage.listen(() => { this.#rows &&= this.#rows.map(classified); this.update(); }, signal);
  }

  show() {
    const query = place.value.query;
    const filter = query.get("filter") ?? "", sort = query.get("sort") ?? "state";
    const wanted = query.get("state") ?? "", having = query.get("instances") ?? "";
    const all = this.#rows ?? [];
    const source = query.get("source") ?? "";
    const sources = [...new Set(all.flatMap((row) => row.ExternalSources ?? []))].sort();
    const rows = all.filter((row) => (!wanted || row.state === wanted) && (!having || row.instances[having] > 0)
      && (!source || row.ExternalSources?.includes(source))
      && (!filter || matches(filter, [row.Name, ...(row.Tags ?? [])])));
    if (sort === "state") rows.sort((a, b) => ORDER[a.state] - ORDER[b.state]);
    if (sort === "instances") rows.sort((a, b) => b.InstanceCount - a.InstanceCount || a.Name.localeCompare(b.Name));
    return [
      head("Services", { sub: this.#rows && (rows.length === all.length ? `${all.length} ${all.length === 1 ? "service" : "services"}` : `${rows.length} of ${all.length} services`) }),
      h("div", { class: "bar" },
        search(filter, (text) => look({ filter: text }), "Name or tag"),
        (source || sources.length > 0) && menu("Source", [["", "Any source"], ...sources.map((name) => [name, name])], source, (value) => look({ source: value })),
        having && menu("Instances", instanceOptions(having), having, (value) => look({ instances: value, state: wanted })),
        choice("State", SERVICE_STATES, wanted, (value) => look({ state: value })),
        choice("Order", [["state", "By state"], ["name", "By name"], ["instances", "By size"]], sort, (value) => look({ sort: value === "state" ? null : value }))),
      trouble(this.#error),
      !this.#rows ? !this.#error && waiting()
        : rows.length === 0 ? empty(all.length ? "No matching services." : "No services, or none that this token may see.")
        : table("Services", ["Name", "State", "Instances", "Checks", "Tags"], rows, (row) => row.Name, (row) => [
          h("a", { class: "long", href: to("services", row.Name) }, row.Name),
          [badge(row.state), " ", h("small", { class: "hint" }, exceptions(row))],
          `${row.InstanceCount} on ${row.Nodes.length} ${row.Nodes.length === 1 ? "node" : "nodes"}`,
          reasonOf(...hintsOf(row.Name)) ?? counts(checksOf(row)), rowTags(row.Tags, filter),
        ], "services"),
    ];
  }
}

/// The instances sorted by state and ID, each with its state and a unique key. A drained one is not sorted as failing.
function instances(rows) {
  const all = rows.map((row) => {
    const hint = hintOf(row.Node.Node, row.Service.ID);
    return { ...row, hint, state: hint?.State ?? state(row.Checks), key: `${row.Node.Node}/${row.Service.ID}` };
  });
  const rank = (row) => ORDER[row.state === "drained" ? "passing" : row.state];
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
  #roles = null;

  start(signal) {
    this.#history = new HealthHistory(this.name, signal, () => this.update());
    this.#drains = new Drains(this.name, signal, () => this.update());
    this.#why = new Why(this.name, signal, () => this.update());
    this.#roles = new Roles(signal, () => this.update());
    const again = watch(`/v1/health/service/${part(this.name)}`, {
      query: { since: "1", uncounted: true },
      tables: ["services", "checks", "nodes"], service: this.name, signal,
      take: (rows) => this.#take(rows ?? []),
      fail: (error) => { this.#error = error; this.update(); },
    });
    for (const cell of [place, agent, permissions]) cell.listen(() => this.update(), signal);
    outage.listen(() => {
      if (this.#rows) this.#take(this.#rows);
      // The stream does not report that a hint has changed an instance's copy of `serfHealth`.
      again();
    }, signal);
  }

  /// Expensive work for thousands of instances is done once per response, not at each keystroke.
  #take(rows) {
    if (this.#rows) for (const dependent of [this.#drains, this.#why]) dependent.reload();
    this.#rows = instances(rows);
    this.#tags = [...new Set(this.#rows.flatMap((row) => row.Service.Tags))].sort();
    this.#history.follow(this.#rows);
    this.#roles.follow(this.#rows);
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
    const numbers = tally(all.map((row) => row.state));
    const rows = all.filter((row) => (!wanted || row.state === wanted)
      && (!filter || matches(filter, instanceTexts(row))));
    return [
      head(this.name, {
        back: [to("services"), "Services"],
        sub: this.#rows && [all.length > 0 && [badge(serviceState(numbers, this.#roles.vacant)), " "],
          counts(numbers), ` of ${some(all.length, "instance")} `, tags(this.#tags, 20)],
        actions: [readOnly("service", this.name), this.#dashboard(), h("a", { class: "button", href: withQuery(to("timeline"), { service: this.name }) }, "Timeline")],
      }),
      tabs("Parts of the service", [["Instances", to("services", this.name), !isConsumers], ["Consumers", to("services", this.name, "consumers"), isConsumers]]),
      trouble(this.#error),
      !isConsumers && this.#roles.notice(),
      !isConsumers && this.#why.notice(),
      isConsumers ? h("service-consumers", { key: "consumers", class: "view", ".name": this.name })
        : !this.#rows ? !this.#error && waiting() : all.length === 0 ? empty("No instances, or none that this token may see.") : [
        h("div", { class: "bar", key: "bar" }, search(filter, (text) => look({ filter: text }), "Instance, node, address, tag, key:value or check"), choice("State", stateOptions(wanted), wanted, (value) => look({ state: value }))),
        rows.length === 0 ? empty("No matching instances.")
          : table("Instances", ["Instance and tags", "State and checks", "Node and address", hasHistory && "Last 24 hours", mayDrain && "Action"].filter(Boolean), rows, (row) => row.key, (row) => [
            [h("a", { class: "long", href: toInstance(this.name, row.Node.Node, row.Service.ID) }, row.Service.ID), rowTags(row.Service.Tags, filter, 50)],
            [badge(row.state), reasonOf(row.hint) ?? counts(tally(row.Checks.map(checkState)))],
            [h("a", { class: "long", href: to("nodes", row.Node.Node) }, row.Node.Node), h("code", null, addressOf(row))],
            ...(hasHistory ? [this.#history.bar(row)] : []),
            ...(mayDrain ? [[this.#drains.button(row), row.Node.Node === AGENTLESS && removeButton(row, "quiet")]] : []),
          ], "instances"),
        this.#history.legend(),
      ],
      !isConsumers && [this.#drains.list(), all.length > 0 && this.#examples()],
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
  #examples() {
    return panel("Example queries",
      isDnsName(this.name) && digExample(`${this.name}.service`), curlExample(`/v1/health/service/${part(this.name)}`, "passing"), examplesHint());
  }

  #dashboard() {
    const template = agent.value?.DashboardURL;
    if (!template) return null;
    const href = template.replaceAll("{{Service.Name}}", part(this.name)).replaceAll("{{Datacenter}}", part(datacenter() || agent.value.Datacenter));
    return h("a", { class: "button", href, rel: "noreferrer" }, "Dashboard of this service");
  }
}

customElements.define("service-list", ServiceList);
customElements.define("service-page", ServicePage);
customElements.define("view-services", Services);

// The map of lookups between services, with lists of the services without lookups and the names without a service.

import { h, Part } from "../lib/dom.js";
import { age } from "../lib/history.js";
import { empty, head, matches, search, some, table, tabs, tags } from "../lib/parts.js";
import { look, place, to } from "../lib/route.js";
import { interfaceName, mapOf, rate, Usage } from "../lib/usage.js";
import "./map/graph.js";

/// The lists by their path segment, which is also their endpoint.
const LISTS = {
  __proto__: null,
  unused: {
    title: "Unused services",
    about: "Registered services without recent lookups.",
    none: "Every service is looked up.",
    noun: "service",
    columns: ["Service", "Instances", "Last lookup"],
    rows: (body) => body.Services,
    name: (row) => row.Service,
    cells: (row) => [h("a", { href: to("services", row.Service) }, row.Service), some(row.Instances, "instance"), row.LastUse ? age(row.LastUse) : h("span", { class: "hint" }, "none known")],
  },
  missing: {
    title: "Missing names",
    about: "Names that are looked up, but not registered.",
    none: "Every name that is looked up is registered.",
    noun: "name",
    columns: ["Name", "Similar service", "Asking hosts", "Interfaces", "Lookups", "Last lookup"],
    rows: (body) => body.Names,
    name: (row) => row.Name,
    cells: (row) => [
      h("a", { href: mapOf(row.Name) }, row.Name), row.Similar ? h("a", { href: to("services", row.Similar) }, row.Similar) : "–",
      h("span", { title: row.Nodes.join(", ") }, tags(row.Nodes.slice(0, 2)), row.Hosts > 2 && h("span", { class: "hint" }, ` +${row.Hosts - 2}`)),
      row.Interfaces.map(interfaceName).join(", "), rate(row.Rate), age(row.LastUse),
    ],
  },
};

class MapView extends Part {
  start(signal) {
    place.listen(() => place.value.names[0] === "map" && this.update(), signal);
  }

  show() {
    const { names: [, kind], query } = place.value;
    const list = LISTS[kind];
    const service = list ? "" : query.get("service") ?? "";
    const actions = service && [h("a", { class: "button", href: to("services", service) }, "Instances"), h("a", { class: "button", href: to("services", service, "consumers") }, "Consumers")];
    return [
      head(list?.title ?? (service ? `Map of ${service}` : "Map"), { sub: list?.about ?? "Which services look up which.", actions }),
      tabs("Parts of the map", [["Map", to("map"), !list], ...Object.entries(LISTS).map(([path, { title }]) => [title, to("map", path), path === kind])]),
      list ? h("map-list", { key: `list ${kind}`, class: "view", ".kind": kind }) : h("map-graph", { key: `graph ${service}`, class: "view", ".service": service }),
    ];
  }
}

class MapList extends Part {
  kind = "";
  #usage = null;

  start(signal) {
    this.#usage = new Usage(this.kind, {}, signal, () => this.update());
    place.listen(() => this.update(), signal);
  }

  show() {
    const list = LISTS[this.kind];
    const filter = place.value.query.get("filter") ?? "";
    return this.#usage.show((body) => {
      const all = list.rows(body);
      if (all.length === 0) return empty(list.none);
      const rows = all.filter((row) => matches(filter, [list.name(row)]));
      return [
        h("div", { class: "bar", key: "bar" }, search(filter, (text) => look({ filter: text }), "Name"), h("span", { class: "hint" }, some(all.length, list.noun))),
        rows.length === 0 ? empty("No matches.") : table(list.title, list.columns, rows, list.name, list.cells, this.kind),
      ];
    });
  }
}

customElements.define("map-list", MapList);
customElements.define("view-map", MapView);

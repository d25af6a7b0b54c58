// The consumers of a service: the hosts and tokens that look it up.

import { h, Part } from "../../lib/dom.js";
import { part } from "../../lib/api.js";
import { age } from "../../lib/history.js";
import { empty, matches, search, some, table, tags } from "../../lib/parts.js";
import { look, place, to } from "../../lib/route.js";
import { interfaceName, mapOf, rate, Usage } from "../../lib/usage.js";

const COLUMNS = ["Host", "Services on it", "Interface", "Token", "Lookups", "Watches", "Last use"];
/// Number of services of a host that a row names.
const MOST_SERVICES = 2;

const cells = (row) => [
  h("a", { href: to("nodes", row.Node) }, row.Node),
  row.Services.length > 0 ? h("span", { title: row.Services.join(", ") }, tags(row.Services, MOST_SERVICES)) : "–",
  [interfaceName(row.Interface), row.FollowsAll && h("span", { class: "hint", title: "This proxy follows all services" }, ", all services")],
  row.AccessorID ? h("a", { href: to("access", "tokens", row.AccessorID) }, row.Description || row.AccessorID) : "–",
  rate(row.Rate),
  [row.Watches, h("span", { class: "narrow-only" }, row.Watches === 1 ? " watch" : " watches")],
  age(row.LastUse),
];

const PROXY_COLUMNS = ["Proxy on", "Requests", "Errors", "Mean latency"];

const proxyCells = (row) => [
  h("a", { href: to("nodes", row.Node) }, row.Node),
  rate(row.Requests),
  [rate(row.Errors), h("span", { class: "narrow-only" }, " errors")],
  `${row.LatencyMs.toFixed(1)} ms`,
];

class ServiceConsumers extends Part {
  name = "";
  #usage = null;

  start(signal) {
    this.#usage = new Usage(`consumers/${part(this.name)}`, {}, signal, () => this.update());
    place.listen(() => this.update(), signal);
  }

  show() {
    return this.#usage.show(({ Consumers: all, Proxies: proxies = [] }) => {
      if (all.length === 0) return empty("No lookups of this service are known.");
      const filter = place.value.query.get("filter") ?? "";
      const rows = all.filter((row) => matches(filter, [row.Node, interfaceName(row.Interface), row.AccessorID, row.Description, ...row.Services]));
      const calling = proxies.filter((row) => matches(filter, [row.Node]));
      const hosts = new Set(all.map((row) => row.Node)).size;
      return [
        h("div", { class: "bar", key: "bar" },
          search(filter, (text) => look({ filter: text }), "Host, service, interface or token"),
          h("span", { class: "hint" }, `${some(all.length, "consumer")} on ${some(hosts, "host")}`),
          h("a", { href: mapOf(this.name) }, "Show in the map")),
        calling.length > 0 && h("div", { key: "proxies" }, table("Traffic", PROXY_COLUMNS, calling, (row) => row.Node, proxyCells, "proxies")),
        rows.length === 0 ? empty("No matching consumers.")
          : table("Consumers", COLUMNS, rows, (row) => `${row.Node} ${row.Interface} ${row.AccessorID} ${row.FollowsAll}`, cells, "consumers"),
      ];
    });
  }
}

customElements.define("service-consumers", ServiceConsumers);

// The map itself: the strongest edges of the registry, or the edges of one service, as a drawing and as a table.

import { h, Part } from "../../lib/dom.js";
import { watch } from "../../lib/live.js";
import { currentState, outage } from "../../lib/outage.js";
import { badge, choice, empty, isSameName, MARKS, matches, search, some, table } from "../../lib/parts.js";
import { go, look, place, to } from "../../lib/route.js";
import { mapOf, rate, Usage } from "../../lib/usage.js";
import { callerKey, MOST_BOXES, strongest, targetKey, untangled } from "./drawing.js";

/// Number of edges that are requested for the overview, and for one service (the maximum of the API).
const OVERVIEW_EDGES = 500;
const SERVICE_EDGES = 10000;
/// Number of services that the search offers.
const MOST_FOUND = 10;
const CENTRE = "centre";
const KINDS = { node: "host", wan: "other datacenter" };
const SIDES = [["", "All"], ["callers", "Callers"], ["targets", "Looked up"]];

const callerUrl = ({ From: name, FromKind: kind }) => (kind === "service" ? mapOf(name) : kind === "node" ? to("nodes", name) : null);

/// The highest rate and number of watches of some edges, in words. A sum would be too high, because one lookup counts
/// for each service on the asking host.
function strength(edges) {
  const [perSecond, watches] = ["Rate", "Watches"].map((name) => Math.max(...edges.map((edge) => edge[name])));
  const text = [perSecond > 0 && rate(perSecond), watches > 0 && some(watches, "watch", "watches")].filter(Boolean).join(", ");
  return !text ? "idle" : edges.length > 1 ? `up to ${text}` : text;
}

function cells(edge) {
  const href = callerUrl(edge);
  return [
    [h(href ? "a" : "span", { href }, edge.From), " ", KINDS[edge.FromKind] && h("span", { class: "tag" }, KINDS[edge.FromKind])],
    [h("span", { class: "narrow-only" }, "→ "), h("a", { href: mapOf(edge.To) }, edge.To), " ", !edge.Exists && badge("warning", "not registered")],
    rate(edge.Rate), some(edge.Watches, "watch", "watches"), some(edge.Hosts, "host"),
  ];
}

class MapGraph extends Part {
  /// The service at the centre. Empty: the overview.
  service = "";
  #usage = null;
  /// The summaries of the registered services by name. Null until the first response.
  #services = null;
  #wanted = "";

  start(signal) {
    this.#usage = new Usage("map", { service: this.service, limit: this.service ? SERVICE_EDGES : OVERVIEW_EDGES }, signal, () => this.update());
    const take = (rows) => {
      this.#services = new Map((rows ?? []).map((row) => [row.Name, row]));
      this.update();
    };
    watch("/v1/internal/ui/services", { query: { instances: true }, tables: ["services", "checks", "nodes"], signal, take });
    for (const cell of [place, outage]) cell.listen(() => this.update(), signal);
  }

  show() {
    return this.#usage.show(({ Edges: edges, Total: count }) => {
      const sides = {
        callers: edges.filter((edge) => isSameName(edge.To, this.service)),
        targets: edges.filter((edge) => edge.FromKind === "service" && isSameName(edge.From, this.service)),
      };
      if (!this.service && edges.length === 0) return [this.#search(edges), empty("No lookups are known.")];
      const drawn = this.service ? null : strongest(edges);
      const title = !drawn ? "Lookups of and by this service" : drawn.length < count ? `The ${drawn.length} strongest of ${some(count, "edge")}` : "All edges";
      return [
        this.#search(edges),
        h("section", { class: "panel", key: "drawing", "aria-label": "Drawing" }, h("h2", null, title),
          h("map-drawing", { ".graph": drawn ? this.#overview(drawn) : this.#neighbours(sides) }),
          h("p", { class: "hint" }, "A wider line has more lookups. Callers are inferred: the service identity of the token, else each service on the asking host, else the host.")),
        edges.length > 0 && this.#table(edges, sides, count),
      ];
    });
  }

  /// The search field, and links to the services that match. Enter follows the first.
  #search(edges) {
    const wanted = this.#wanted.trim();
    const names = wanted ? new Set([...(this.#services?.keys() ?? []), ...edges.map((edge) => edge.To)]) : [];
    const found = [...names].filter((name) => matches(wanted, [name])).sort((a, b) => a.length - b.length || a.localeCompare(b));
    const type = (text) => {
      this.#wanted = text;
      this.update();
    };
    const onSubmit = (event) => {
      event.preventDefault();
      if (found.length === 0) return;
      type("");
      go(mapOf(found[0]));
    };
    return h("form", { class: "bar found", role: "search", key: "search", onSubmit }, search(this.#wanted, type, "Find a service"),
      h("span", { class: "hint", role: "status" }, wanted && some(found.length, "match", "matches")),
      found.length > 0 && h("div", { class: "bar" }, found.slice(0, MOST_FOUND).map((name) => h("a", { key: name, class: "button", href: mapOf(name) }, name)),
        found.length > MOST_FOUND && h("span", { class: "hint" }, `${found.length - MOST_FOUND} more`)));
  }

  /// The content of a box: a name with the state of its service unless that is passing, and a note.
  #label(href, name, isService, note) {
    const summary = isService && this.#services?.get(name);
    const state = summary ? currentState(summary) : "passing";
    return h(href ? "a" : "div", { href, class: "box", title: `${name}: ${note}` },
      state !== "passing" && h("span", { class: `badge ${state}`, role: "img", "aria-label": state, title: state }, MARKS[state]),
      h("span", { class: "name" }, name), " ", h("span", { class: "hint" }, note));
  }

  /// The box of a caller, for edges that all start at it.
  #caller(edges) {
    const [edge] = edges;
    const note = [KINDS[edge.FromKind], strength(edges)].filter(Boolean).join(", ");
    return { key: callerKey(edge), content: this.#label(callerUrl(edge), edge.From, edge.FromKind === "service", note) };
  }

  /// The box of a name, for edges that all end at it.
  #target(edges) {
    const [edge] = edges;
    return { key: targetKey(edge), kind: !edge.Exists && "missing", content: this.#label(mapOf(edge.To), edge.To, true, edge.Exists ? strength(edges) : "not registered") };
  }

  #overview(edges) {
    const [callers, targets] = untangled(edges);
    return {
      columns: [
        { title: "Callers", boxes: callers.map((key) => this.#caller(edges.filter((edge) => callerKey(edge) === key))) },
        { title: "Looked up", boxes: targets.map((key) => this.#target(edges.filter((edge) => targetKey(edge) === key))) },
      ],
      lines: edges.map((edge) => ({ from: callerKey(edge), to: targetKey(edge), rate: edge.Rate, isDashed: !edge.Exists })),
    };
  }

  /// The service between its callers and the names that it looks up.
  #neighbours({ callers, targets }) {
    const summary = this.#services?.get(this.service);
    const note = summary ? some(summary.InstanceCount, "instance") : this.#services ? "no instances" : "";
    const left = this.#side("callers", callers, (edges) => this.#caller(edges));
    const right = this.#side("targets", targets, (edges) => this.#target(edges));
    return {
      columns: [
        { title: some(callers.length, "caller"), boxes: left, none: "No lookups of it are known." },
        { title: "Service", boxes: [{ key: CENTRE, kind: "centre", content: this.#label(to("services", this.service), this.service, true, note) }] },
        { title: `Looks up ${some(targets.length, "name")}`, boxes: right, none: "No lookups by it are known." },
      ],
      lines: [
        ...left.map((box) => ({ from: box.key, to: CENTRE, rate: box.rate })),
        ...right.map((box) => ({ from: CENTRE, to: box.key, rate: box.rate, isDashed: box.kind === "missing" })),
      ],
    };
  }

  /// The boxes of one side, each with its rate. If not all fit, the last box stands for the rest and leads to the table.
  #side(side, edges, box) {
    const shown = edges.length > MOST_BOXES ? edges.slice(0, MOST_BOXES - 1) : edges;
    const rest = edges.slice(shown.length);
    const boxes = shown.map((edge) => ({ ...box([edge]), rate: edge.Rate }));
    if (rest.length === 0) return boxes;
    const onClick = () => {
      look({ side, filter: null });
      const list = this.querySelector(".edge-list");
      list.focus({ preventScroll: true });
      list.scrollIntoView();
    };
    const content = h("button", { type: "button", class: "box", onClick }, h("span", { class: "name" }, `${rest.length.toLocaleString("en")} more`), " ", h("span", { class: "hint" }, strength(rest)));
    return [...boxes, { key: side, kind: "rest", content, rate: rest[0].Rate }];
  }

  #table(edges, sides, count) {
    const { query } = place.value;
    const filter = query.get("filter") ?? "";
    const side = this.service && Object.hasOwn(sides, query.get("side")) ? query.get("side") : "";
    const rows = (sides[side] ?? edges).filter((edge) => matches(filter, [edge.From, edge.To]));
    return h("section", { class: "view edge-list", key: "edges", tabindex: "-1", "aria-label": "Edges" },
      h("h2", null, edges.length < count ? `The ${edges.length.toLocaleString("en")} strongest edges` : some(count, "edge")),
      h("div", { class: "bar" }, search(filter, (text) => look({ filter: text }), "Filter the edges"), this.service !== "" && choice("Direction", SIDES, side, (value) => look({ side: value }))),
      rows.length === 0 ? empty("No matching edges.")
        : table("Edges", ["Caller", "Looks up", "Lookups", "Watches", "From"], rows, (edge) => `${callerKey(edge)} ${targetKey(edge)}`, cells, "edges"));
  }
}

customElements.define("map-graph", MapGraph);

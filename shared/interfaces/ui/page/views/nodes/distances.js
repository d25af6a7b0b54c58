// Distances of a node to the others: round-trip times estimated from network coordinates (Vivaldi).

import { h, Part } from "../../lib/dom.js";
import { watch } from "../../lib/live.js";
import { to } from "../../lib/route.js";
import { duration, empty, trouble, waiting } from "../../lib/parts.js";

/// Polling interval for the coordinates, in ms. They change slowly, and a response contains those of all nodes.
const EVERY_MS = 60000;
const BARS = 40;
const HEIGHT = 48;
/// Number of other nodes that are shown before the user expands the list.
const MOST = 6;
/// Coordinates with a larger error have few measurements. The initial error is 1.5.
const ROUGH = 1;

/// The estimated round-trip time in ms, computed as in Consul.
function distance(one, other) {
  const flat = Math.hypot(...one.Vec.map((value, index) => value - other.Vec[index])) + one.Height + other.Height;
  const adjusted = flat + one.Adjustment + other.Adjustment;
  return (adjusted > 0 ? adjusted : flat) * 1000;
}

class Distances extends Part {
  name = "";
  #rows = null;
  #error = null;
  #isWhole = false;

  start(signal) {
    watch("/v1/coordinate/nodes", {
      pollMs: EVERY_MS, signal,
      take: (rows) => { this.#rows = rows ?? []; this.#error = null; this.update(); },
      fail: (error) => { this.#error = error; this.update(); },
    });
  }

  show() {
    return [h("h2", null, "Round-trip times"), trouble(this.#error), this.#rows ? this.#trips() : !this.#error && waiting()];
  }

  #trips() {
    const own = this.#rows.find((row) => row.Node === this.name);
    if (!own) return empty("No network coordinates: the node has no agent, or its agent has not reported them yet.");
    const trips = this.#rows.filter((row) => row.Node !== this.name && row.Segment === own.Segment)
      .map((row) => ({ name: row.Node, ms: distance(own.Coord, row.Coord) })).sort((a, b) => a.ms - b.ms);
    if (!trips.length) return empty("No other node has network coordinates yet.");
    const longest = trips.at(-1).ms, median = trips[Math.floor(trips.length / 2)].ms;
    return [
      h("p", { class: "hint" }, `Estimated to ${trips.length} other ${trips.length === 1 ? "node" : "nodes"}; half are within ${duration(median)}.`,
        own.Coord.Error >= ROUGH && " The estimate is rough: this node has few measurements."),
      h("div", null, histogram(trips, longest, median), h("div", { class: "scale hint", "aria-hidden": "true" }, h("span", null, "0"), h("span", null, duration(longest)))),
      h("ol", { class: "trips" }, trips.slice(0, this.#isWhole ? trips.length : MOST).map(({ name, ms }) =>
        h("li", { key: name }, h("a", { href: to("nodes", name) }, name), h("span", null, duration(ms))))),
      trips.length > MOST && h("div", null, h("button", { type: "button", class: "quiet", "aria-expanded": String(this.#isWhole), onClick: () => { this.#isWhole = !this.#isWhole; this.update(); } },
        this.#isWhole ? "Show fewer" : `Show all ${trips.length}`)),
    ];
  }
}

/// The number of nodes at each distance, with a line at the median.
function histogram(trips, longest, median) {
  const bars = Array(BARS).fill(0);
  const place = (ms) => (longest > 0 ? ms / longest : 0);
  for (const { ms } of trips) bars[Math.min(BARS - 1, Math.floor(place(ms) * BARS))] += 1;
  const most = Math.max(...bars);
  return h("svg", { class: "histogram", viewBox: `0 0 ${BARS * 10} ${HEIGHT}`, preserveAspectRatio: "none", role: "img",
    "aria-label": `Round-trip times from ${duration(trips[0].ms)} to ${duration(longest)}, median ${duration(median)}` },
    bars.map((count, index) => count > 0 && h("rect", { key: index, x: index * 10 + 1, width: 8, y: HEIGHT - Math.max(3, count / most * HEIGHT), height: Math.max(3, count / most * HEIGHT) },
      h("title", null, `${count} within ${duration((index + 1) / BARS * longest)}`))),
    h("line", { x1: place(median) * BARS * 10, x2: place(median) * BARS * 10, y1: 0, y2: HEIGHT }));
}

customElements.define("node-distances", Distances);

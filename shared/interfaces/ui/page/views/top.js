// @ts-check
// The hosts, tokens and key prefixes that cost the servers most, as in `lictor top`.

import { h, Part } from "../lib/dom.js";
import { bytes, empty, head, table } from "../lib/parts.js";
import { to } from "../lib/route.js";
import { rate, Usage } from "../lib/usage.js";
import { at, seen } from "./kv/names.js";

const POLL_MS = 2000;

/** @param {string} name */
const nodeLink = (name) => h("a", { href: to("nodes", name) }, name);
/** @param {Cost} cost */
const dataRate = (cost) => `${bytes(Math.round(cost.Bytes))}/s`;
/** @param {string} text */
const narrowOnly = (text) => h("span", { class: "narrow-only" }, text);

/** @type {(title: string, entries: TopEntry[], link: (entry: TopEntry) => object) => object | false} */
function ranking(title, entries, link) {
  /** @param {TopEntry} entry */
  const cells = (entry) => [
    link(entry),
    h("span", { class: "share" }, h("span", { class: "gauge", style: { "--share": entry.Share } }), `${Math.round(entry.Share * 100)} %`),
    [narrowOnly("Reads "), rate(entry.Reads)],
    [narrowOnly("Writes "), rate(entry.Writes)],
    dataRate(entry),
    entry.Node === entry.Name ? "–" : nodeLink(entry.Node),
  ];
  const columns = [title, "Share", "Reads", "Writes", "Data", "Mostly from"];
  return entries.length > 0 && h("div", { key: title }, table(title, columns, entries, (/** @type {TopEntry} */ entry) => entry.Name, cells, "costs"));
}

/** @param {{ Total: Cost, Hosts: TopEntry[], Tokens: TopEntry[], Prefixes: TopEntry[] }} top */
function rankings({ Total: total, Hosts: hosts, Tokens: tokens, Prefixes: prefixes }) {
  if (hosts.length === 0) return empty("No requests to the servers were reported in the last 30 seconds.");
  const totals = [["Reads", rate(total.Reads)], ["Writes", rate(total.Writes)], ["Data", dataRate(total)]];
  return [
    h("div", { class: "tiles", key: "totals" }, totals.map(([name, value]) => h("div", { class: "tile" }, name, h("span", { class: "big" }, value)))),
    ranking("Host", hosts, (entry) => nodeLink(entry.Name)),
    ranking("Token", tokens, (entry) => h("a", { href: to("access", "tokens", entry.Name) }, entry.Description || entry.Name)),
    ranking("Key prefix", prefixes, (entry) => h("a", { href: at({ prefix: entry.Name }) }, seen(entry.Name))),
    h("p", { class: "hint" }, "For the share, a write counts as five reads, and so do 50 kB. Lookups that a sidecar answers alone cost nothing."),
  ];
}

class TopView extends Part {
  /** @type {Usage | undefined} */
  #usage;

  /** @param {AbortSignal} signal */
  start(signal) {
    this.#usage = new Usage("top", {}, signal, () => this.update(), POLL_MS);
  }

  show() {
    return [
      head("Top", { sub: "The clients that cost the servers most, over the last 15 to 30 seconds." }),
      this.#usage?.show(rankings, { showsPeriod: false }),
    ];
  }
}

customElements.define("view-top", TopView);

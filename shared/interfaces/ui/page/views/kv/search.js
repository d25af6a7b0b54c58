// @ts-check
// A search in all folders below a prefix. The registry has no index for it, so the names, and on request the values, are
// read once and searched in the browser.

import { h, Part } from "../../lib/dom.js";
import { ask } from "../../lib/api.js";
import { reloading } from "../../lib/history.js";
import { empty, some, table, trouble, waiting } from "../../lib/parts.js";
import { at, folder, path, seen } from "./names.js";
import { bytesOf, textOf } from "./text.js";

/** Minimum pause between two reads, in ms. */
const PAUSE_MS = 200;
/** Number of characters of a value that are shown before a match, and from its start on. */
const BEFORE = 20;
const AFTER = 120;

/** @typedef {{ key: string, name: string, value: string, searched: string }} Entry */

/** @type {(value: string, words: string[]) => object} */
function excerpt(value, words) {
  const lowered = value.toLowerCase();
  const word = words.find((each) => lowered.includes(each)) ?? "";
  const start = lowered.indexOf(word);
  const end = start + word.length;
  return h("code", null,
    start > BEFORE && "…",
    value.slice(Math.max(0, start - BEFORE), start),
    word && h("mark", null, value.slice(start, end)),
    value.slice(end, start + AFTER));
}

class KeySearch extends Part {
  prefix = "";
  readsValues = false;
  /** @type {string[]} */
  #words = [];
  /** @type {Entry[] | null} */
  #entries = null;
  /** @type {Error | null} */
  #error = null;
  #reload = () => {};

  /** @param {string} text */
  set filter(text) {
    this.#words = text.toLowerCase().split(/\s+/).filter(Boolean);
    this.update();
  }

  /** @param {AbortSignal} signal */
  start(signal) {
    const load = async () => {
      const query = this.readsValues ? { recurse: true } : { keys: true };
      /** @type {(string | KeyRow)[]} */
      const rows = (await ask(path(this.prefix), { query, signal, orNothing: true })).body ?? [];
      this.#entries = rows.map((row) => this.#entry(row));
      this.#error = null;
      this.update();
    };
    /** @param {Error} error */
    const fail = (error) => {
      this.#entries = null;
      this.#error = error;
      this.update();
    };
    this.#reload = reloading({ load, fail, pauseMs: PAUSE_MS, pollMs: 0, signal });
  }

  /** @param {string | KeyRow} row */
  #entry(row) {
    const key = typeof row === "string" ? row : row.Key;
    const name = key.slice(folder(this.prefix).length) || key;
    const value = typeof row === "string" ? "" : textOf(bytesOf(row.Value)) ?? "";
    return { key, name, value, searched: `${name}\n${value}`.toLowerCase() };
  }

  show() {
    if (!this.#entries) return trouble(this.#error) ?? waiting();

    const rows = this.#entries.filter((entry) => this.#words.every((word) => entry.searched.includes(word)));
    const columns = this.readsValues ? ["Key", "Value"] : ["Key"];
    /** @param {Entry} entry */
    const cells = ({ key, name, value }) => [h("a", { href: at({ key }) }, seen(name)), excerpt(value, this.#words)].slice(0, columns.length);
    return [
      h("p", { class: "bar hint" },
        h("span", { role: "status" }, `${rows.length.toLocaleString("en")} of ${some(this.#entries.length, "key")}`),
        h("button", { type: "button", class: "quiet", onClick: this.#reload }, "Read again")),
      rows.length === 0 ? empty("No matching keys.")
        : table("Found keys", columns, rows, (/** @type {Entry} */ row) => row.key, cells, this.readsValues ? "found-keys with-values" : "found-keys"),
    ];
  }
}

customElements.define("kv-search", KeySearch);

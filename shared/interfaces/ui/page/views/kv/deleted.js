// The deleted keys below a prefix. Each links to its page, which has its history.

import { h, Part } from "../../lib/dom.js";
import { age, authorText, beginning, historyTrouble, localTime } from "../../lib/history.js";
import { aging, empty, panel, table, waiting } from "../../lib/parts.js";
import { Changes, isDeletion } from "./changes.js";
import { at, folder, plain, seen } from "./names.js";

/// Number of changes that one request searches for deletions.
const PAGE = 1000;

/// The deletions that are the last change of their key. `changes` has the newest first.
function deletions(changes) {
  const last = new Map();
  for (const change of changes) if (!last.has(change.Key)) last.set(change.Key, change);
  return [...last.values()].filter(isDeletion);
}

class Deleted extends Part {
  prefix = "";
  #changes = null;

  /// The names in the folder. The list is loaded again when they change.
  set names(_) {
    this.#changes?.reload();
  }

  start(signal) {
    this.#changes = new Changes(this.prefix, { recurse: true, limit: PAGE, signal, update: () => this.update() });
    aging(() => this.update(), signal);
  }

  show() {
    const { page, error } = this.#changes;
    return panel("Deleted keys", historyTrouble(error), page ? this.#list(page) : !error && waiting());
  }

  #list({ Entries: changes, Gaps: gaps, Next: next, CompleteSince: since }) {
    const rows = deletions(changes);
    const cells = ({ Key: key, Time: time, Author: author }) => [
      h("a", { href: at({ key }), title: plain(key) }, seen(key.slice(folder(this.prefix).length) || key)),
      age(time),
      h("span", { class: "hint", title: authorText(author) }, authorText(author)),
    ];
    return [
      rows.length === 0 ? empty("No deleted keys found.") : table("Deleted keys", ["Name", "Deleted", "Author"], rows, (row) => row.Key, cells, "deleted"),
      gaps.map((gap) => h("p", { class: "hint" }, "Changes of ", h("code", null, seen(gap.Key), gap.Recurse && "*"), ` are missing: ${gap.Summary}.`)),
      !next ? h("p", { class: "hint" }, beginning(since))
        : h("p", { class: "bar", key: "older" },
          h("button", { type: "button", onClick: () => this.#changes.loadOlder() }, "Search older changes"),
          h("span", { class: "hint" }, `Searched back to ${localTime(changes.at(-1).Time)}.`)),
    ];
  }
}

customElements.define("kv-deleted", Deleted);

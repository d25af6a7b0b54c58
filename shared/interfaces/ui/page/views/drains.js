// @ts-check
// The drains of all services.

import { h, Part } from "../lib/dom.js";
import { authorText } from "../lib/history.js";
import { empty, head, matches, search, some, trouble, waiting } from "../lib/parts.js";
import { permissions } from "../lib/permissions.js";
import { look, place } from "../lib/route.js";
import { Drains } from "./services/drains.js";

/** The list has no blocking query. In ms. */
const POLL_MS = 2000;

class DrainsView extends Part {
  /** @type {Drains | undefined} */
  #drains;

  /** @param {AbortSignal} signal */
  start(signal) {
    this.#drains = new Drains("", signal, () => this.update(), POLL_MS);
    for (const cell of [place, permissions]) cell.listen(() => this.update(), signal);
  }

  show() {
    const error = this.#drains?.error;
    const all = this.#drains?.all;
    return [
      head("Drains", { sub: "Instances that are out of traffic, or have another weight, for a limited time." }),
      trouble(error),
      all ? this.#list(all) : !error && waiting(),
    ];
  }

  /** @param {Drain[]} all */
  #list(all) {
    if (all.length === 0) return empty("No drains, or none that this token may see. To start one, press “Drain …” at an instance.");
    const filter = place.value.query.get("filter") ?? "";
    const rows = all.filter((drain) => matches(filter, [drain.Service, drain.Node, drain.ID, drain.Reason, authorText(drain.Author)]));
    return [
      h("div", { class: "bar", key: "bar" }, search(filter, (/** @type {string} */ text) => look({ filter: text }), "Service, node, reason or author")),
      this.#drains?.list(rows, some(rows.length, "drain")) || empty("No matching drains."),
    ];
  }
}

customElements.define("view-drains", DrainsView);

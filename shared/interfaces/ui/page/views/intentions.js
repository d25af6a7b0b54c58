// @ts-check
// The intentions of the service mesh, read-only.

import { h, Part } from "../lib/dom.js";
import { watch } from "../lib/live.js";
import { badge, empty, head, line, matches, search, some, table, trouble, waiting } from "../lib/parts.js";
import { look, place, to } from "../lib/route.js";

const COLUMNS = ["Source", "Destination", "Action", "Precedence", "Description"];

/** @param {string} name */
const serviceLink = (name) => (name === "*" ? "All services (*)" : h("a", { href: to("services", name) }, name));
/** @param {string} text */
const narrowOnly = (text) => h("span", { class: "narrow-only" }, text);
/** @param {Intention} row */
const key = (row) => JSON.stringify([row.SourceName, row.DestinationName]);
/** @param {Intention} row */
const action = (row) => (row.Action === "allow" ? "allow" : "deny");

/** @param {Intention} row */
const cells = (row) => [
  serviceLink(row.SourceName),
  [narrowOnly("→ "), serviceLink(row.DestinationName)],
  badge(action(row) === "allow" ? "passing" : "critical", action(row)),
  [narrowOnly("Precedence "), row.Precedence],
  row.Description,
];

/** @param {Intention[]} all */
function list(all) {
  if (all.length === 0) return empty("No intentions, or none that this token may see. To allow a call: ", line("lictor intention create SOURCE DESTINATION"));
  const filter = place.value.query.get("filter") ?? "";
  const rows = all.filter((row) => matches(filter, [row.SourceName, row.DestinationName, action(row), row.Description ?? ""]));
  return [
    h("div", { class: "bar", key: "bar" }, search(filter, (/** @type {string} */ text) => look({ filter: text }), "Service, action or description")),
    rows.length > 0 ? table(some(rows.length, "intention"), COLUMNS, rows, key, cells, "intentions") : empty("No matching intentions."),
  ];
}

class IntentionsView extends Part {
  /** @type {Intention[] | undefined} */
  #all;
  /** @type {Error | undefined} */
  #error;

  /** @param {AbortSignal} signal */
  start(signal) {
    /** @param {Intention[] | null} rows */
    const take = (rows) => {
      this.#all = rows ?? [];
      this.#error = undefined;
      this.update();
    };
    /** @param {Error} error */
    const fail = (error) => {
      this.#all = undefined;
      this.#error = error;
      this.update();
    };
    watch("/v1/connect/intentions", { signal, take, fail });
    place.listen(() => this.update(), signal);
  }

  show() {
    return [
      head("Intentions", { sub: "Which service may call which in the mesh. The match with the highest precedence decides, and without one the default policy." }),
      trouble(this.#error),
      this.#all ? list(this.#all) : !this.#error && waiting(),
    ];
  }
}

customElements.define("view-intentions", IntentionsView);

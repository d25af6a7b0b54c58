// @ts-check
// The servers' timeline, page by page, with the filters of `lictor history`.

import { h, Part } from "../lib/dom.js";
import { Refusal } from "../lib/api.js";
import { authorText, beginning, HISTORY, historyTrouble, localTime } from "../lib/history.js";
import { sleep, watch } from "../lib/live.js";
import { empty, head, menu, waiting } from "../lib/parts.js";
import { look, place, to, withQuery } from "../lib/route.js";
import { ACCESS_KINDS, eventBadge, linkedSummary, withKeys } from "./overview/timeline.js";

/** Pause after a response, in ms: each repeats the whole page. */
const PAUSE_MS = 500;
/** The parameters that the page's address and the request have in common. */
const PARAMETERS = ["service", "node", "kind", "since", "before"];
const KINDS = [
  ["", "All kinds"],
  ["health", "Health"],
  ["service", "Registrations"],
  ["node", "Nodes"],
  ["maintenance", "Maintenance and drains"],
  [[...ACCESS_KINDS].join(), "Access control"],
  ["leader,restore", "Leaders and restores"],
];
const PERIODS = [["", "Any time"], ["15m", "Last 15 minutes"], ["1h", "Last hour"], ["24h", "Last 24 hours"]];

/** @typedef {{ Entries: TimelineEvent[], Next: string, CompleteSince: { Index: number, Time: string } }} EventPage */

/** @type {(name: string) => (value: string) => void} */
const filterBy = (name) => (value) => look({ [name]: value.trim(), before: null });

/** @type {(label: string, name: string, value: string) => object} */
function nameField(label, name, value) {
  /** @param {FieldEvent} event */
  const onChange = (event) => filterBy(name)(event.target.value);
  return h("input", { class: "search", type: "text", "aria-label": label, placeholder: `${label}: full name, then Enter`, spellcheck: "false", value, onChange });
}

/** @param {TimelineEvent} event */
function item(event) {
  const detail = event.Detail.trim();
  const isFormer = ACCESS_KINDS.has(event.Kind);
  const isFolded = isFormer || detail.includes("\n");
  const folded = h("details", null, h("summary", null, isFormer ? "Before the change" : detail.split("\n", 1)[0]), h("pre", { tabindex: "0" }, detail));
  return h("li", { key: event.key },
    h("time", { class: "hint when", datetime: event.Time }, localTime(event.Time)),
    h("span", null, eventBadge(event)),
    h("div", null,
      h("p", null, linkedSummary(event)),
      h("div", { class: "hint" }, detail && (isFolded ? folded : h("p", null, detail)), authorText(event.Author))));
}

class TimelineView extends Part {
  /** @param {AbortSignal} signal */
  start(signal) {
    place.listen(() => place.value.names[0] === "timeline" && this.update(), signal);
  }

  show() {
    const query = Object.fromEntries(PARAMETERS.map((name) => [name, place.value.query.get(name) ?? ""]));
    return [
      head("Timeline", { sub: "Changes of services, nodes, health and access control, the newest first." }),
      h("div", { class: "bar" },
        nameField("Service", "service", query.service),
        nameField("Node", "node", query.node),
        menu("Kind", KINDS, query.kind, filterBy("kind")),
        menu("Period", PERIODS, query.since, filterBy("since"))),
      h("timeline-events", { key: JSON.stringify(query), class: "view", ".query": query }),
    ];
  }
}

class Events extends Part {
  /** @type {Record<string, string>} */
  query = {};
  /** @type {EventPage | null} */
  #page = null;
  /** @type {Refusal | null} */
  #error = null;

  /** @param {AbortSignal} signal */
  start(signal) {
    /** @param {EventPage | null} page */
    const take = (page) => {
      this.#page = page;
      this.#error = null;
      this.update();
      return sleep(PAUSE_MS, signal);
    };
    /** @param {Refusal} error */
    const fail = (error) => {
      if (error.status === 403) this.#page = null;
      this.#error = error;
      this.update();
    };
    watch(`${HISTORY}/events`, { query: this.query, signal, take, fail });
  }

  show() {
    const page = this.#page;
    if (!page) return historyTrouble(this.#error) ?? waiting();

    /** @type {(text: string, before: string) => object} */
    const pageLink = (text, before) => h("a", { class: "button", href: withQuery(to("timeline"), { ...this.query, before }) }, text);
    return [
      historyTrouble(this.#error),
      page.Entries.length === 0 ? empty("No matching events, or none that this token may see.")
        : h("div", { class: "panel", key: "events" }, h("ul", { class: "lines events" }, withKeys(page.Entries).map(item))),
      h("p", { class: "bar", key: "pages" },
        this.query.before && pageLink("Newest events", ""),
        page.Next ? pageLink("Older events", page.Next) : h("span", { class: "hint" }, beginning(page.CompleteSince))),
    ];
  }
}

customElements.define("timeline-events", Events);
customElements.define("view-timeline", TimelineView);

// The health of a service's instances over the last day: the data, and a bar for each instance.

import { h } from "../../lib/dom.js";
import { part } from "../../lib/api.js";
import { askHistory, isUnavailable, reloading } from "../../lib/history.js";

/// A request scans a day of events. These are the polling interval and the minimum pause after a request, in ms.
const POLL_MS = 5 * 60 * 1000;
const PAUSE_MS = 5000;
/// The height of a bar in the units of its drawing. A slot is one unit wide.
const HEIGHT = 12;

/// The states by their letter in `Slots`, from the least to the most severe. Heights tell them apart without colour.
const STATES = {
  "?": { name: "unknown", style: "unknown", height: 1 },
  "-": { name: "not registered", style: "absent", height: 1 },
  p: { name: "passing", style: "passing", height: 4 },
  d: { name: "drained", style: "drained", height: 6 },
  w: { name: "warning", style: "warning", height: 8 },
  c: { name: "critical", style: "critical", height: HEIGHT },
};
const LETTERS = Object.keys(STATES);

/// The slots of an instance, with `d` for those that are critical only because of a drain.
const lettersOf = (row) => Array.from(row.Slots, (letter, at) => (row.DrainedSlots?.includes(at) ? "d" : letter)).join("");

const clock = new Intl.DateTimeFormat(undefined, { weekday: "short", hour: "2-digit", minute: "2-digit" });

/// The shape for `length` slots in one state. Unknown slots are a dotted line.
function shape(letter, start, length, title) {
  const { style, height } = STATES[letter];
  const d = letter === "?" ? `M${start} ${HEIGHT - height}h${length}` : `M${start} ${HEIGHT}v${-height}h${length}v${height}z`;
  return h("g", null, title && h("title", null, title), h("rect", { x: start, width: length, height: HEIGHT }), h("path", { class: style, d }));
}

const drawing = (width, props, shapes) => h("svg", { viewBox: `0 0 ${width} ${HEIGHT}`, preserveAspectRatio: "none", ...props }, shapes);

/// The health of one service over time. Calls `update` after each response.
export class HealthHistory {
  /// False if the servers keep no history.
  isAvailable = true;
  #period = null;
  #slots = new Map();
  #error = null;
  #states = null;
  #again;

  constructor(service, signal, update) {
    const load = async () => {
      const { Start: start, End: end, Instances: instances } = await askHistory(`health/${part(service)}`, { signal });
      this.#period = [start, end].map(Date.parse);
      this.#slots = new Map(instances.map((row) => [`${row.Node}/${row.ServiceID}`, lettersOf(row)]));
      this.#error = null;
      this.isAvailable = true;
      update();
    };
    const fail = (error) => {
      this.#error = error;
      this.isAvailable = !isUnavailable(error);
      update();
    };
    this.#again = reloading({ load, fail, pauseMs: PAUSE_MS, pollMs: POLL_MS, signal });
  }

  /// Reloads if the instances (`{ key, state }`) or their states have changed. A new output of a check causes no request.
  follow(instances) {
    const states = instances.map(({ key, state }) => `${key} ${state}`).join("\n");
    if (this.#states !== null && states !== this.#states) this.#again();
    this.#states = states;
  }

  /// The bar of an instance (`{ key, state }`).
  bar({ key, state }) {
    const loaded = this.#slots.get(key);
    if (!loaded) return h("span", { class: "hint" }, "–");
    // The last slot includes the present state, which may be newer than the response.
    const present = LETTERS.findIndex((letter) => STATES[letter].name === state);
    const last = LETTERS[Math.max(LETTERS.indexOf(loaded.at(-1)), present)];
    const slots = loaded.slice(0, -1) + last;
    const [start, end] = this.#period;
    const time = (slot) => clock.format(start + ((end - start) * slot) / slots.length);
    const runs = [...slots.matchAll(/(.)\1*/g)].map(({ 0: run, 1: letter, index }) => (
      { letter, index, length: run.length, title: `${STATES[letter].name} from ${time(index)} to ${time(index + run.length)}` }));
    const label = `Worst states of the last 24 hours: ${runs.map((run) => run.title).join("; ")}`;
    return drawing(slots.length, { class: "health-bar", role: "img", "aria-label": label }, runs.map((run) => shape(run.letter, run.index, run.length, run.title)));
  }

  /// The explanation of the bars.
  legend() {
    if (!this.isAvailable) return null;
    if (this.#error) return h("p", { class: "hint", key: "legend" }, `The health of the last 24 hours could not be loaded: ${this.#error.message}`);
    return h("p", { class: "hint bar", key: "legend" }, "Last 24 hours, the worst state in each half hour:",
      LETTERS.toReversed().map((letter) => h("span", null, drawing(3, { class: "health-bar sample", "aria-hidden": "true" }, shape(letter, 0, 3)), STATES[letter].name)));
  }
}

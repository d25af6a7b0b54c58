// A small line chart of values over time, with the current values and their ranges as text.

import { h } from "./dom.js";

const WIDTH = 300, HEIGHT = 64;
/// Maximum distance of two connected points, in ms. Beyond it there is a gap in the data.
const GAP_MS = 7000;

/// Rounds up to 1, 2, 5, 10, 20, ..., or to a power of two for bytes.
function round(value, isBinary) {
  if (isBinary) return 2 ** Math.ceil(Math.log2(value));
  const power = 10 ** Math.floor(Math.log10(value) + 1e-9), times = value / power;
  return power * (times <= 1.000001 ? 1 : times <= 2 ? 2 : times <= 5 ? 5 : 10);
}

/// Describes a chart. `lines` are `{ name, kind, values }` with a value or null for each of `times`. `show` formats a
/// value. The scale ends at `floor` or above, so that small values look small. `isSum` labels the lines' total. The
/// chart covers `from` to `until`. The moment `at` is marked, and its values are shown instead of the latest.
/// `onLook(moment)` is called when the pointer moves, with null when it leaves.
export function plot(title, { lines, times, show, floor, isBinary, isSum, note, from, until, at, onLook }) {
  const first = Math.max(0, times.findIndex((time) => time >= from));
  const told = at == null ? times.length - 1 : nearest(times, at);
  const inSight = lines.map(({ values }) => values.slice(first).filter((value) => value != null));
  const top = round(Math.max(floor, ...inSight.map((values) => values.reduce((most, value) => Math.max(most, value), 0))), isBinary);
  const x = (time) => (((time - from) / (until - from)) * WIDTH).toFixed(1), y = (value) => (HEIGHT - 1.5 - (value / top) * (HEIGHT - 4)).toFixed(1);
  const word = (value) => (value == null ? "–" : show(value));
  const range = (values) => (values.length ? [...new Set([Math.min(...values), Math.max(...values)].map(show))].join(" to ") : "no data");
  const now = lines.map(({ values }) => word(values[told]));
  const whole = isSum ? word(lines.reduce((sum, { values }) => (sum == null || values[told] == null ? null : sum + values[told]), 0)) : now[0];
  const look = (event) => {
    const box = event.currentTarget.getBoundingClientRect();
    onLook(from + ((event.clientX - box.left) / box.width) * (until - from));
  };
  return h("section", { class: "panel plot", key: title, "aria-label": title },
    h("div", { class: "head" }, h("h2", null, title), h("span", { class: "big" }, whole)),
    h("div", { class: "drawing" }, h("span", { class: "scale", "aria-hidden": "true" }, show(top)),
      h("svg", { viewBox: `0 0 ${WIDTH} ${HEIGHT}`, preserveAspectRatio: "none", role: "img", onPointerMove: look, onPointerLeave: () => onLook(null),
        "aria-label": `${title}: ${lines.map(({ name }, index) => `${name} ${now[index]}, in the last five minutes ${range(inSight[index])}`).join("; ")}` },
      [0.5, HEIGHT - 0.5].map((place) => h("path", { class: "rule", d: `M0 ${place}H${WIDTH}` })),
      lines.map(({ kind, values }, index) => {
        // Omit coloured lines without values: a warning that never occurred needs no line at zero.
        if (kind && !inSight[index].some((value) => value > 0)) return null;
        const pieces = joined(times, values, first);
        const way = (piece) => piece.map((place) => `${x(times[place])} ${y(values[place])}`).join("L");
        return h("g", { class: kind ?? "" },
          index === 0 && h("path", { class: "area", d: pieces.filter((piece) => piece.length > 1).map((piece) => `M${x(times[piece[0]])} ${HEIGHT}L${way(piece)}L${x(times[piece.at(-1)])} ${HEIGHT}Z`).join("") }),
          h("path", { class: "line", d: pieces.map((piece) => `M${way(piece)}${piece.length > 1 ? "" : "h0.01"}`).join("") }));
      }),
      at != null && h("path", { class: "marked", d: `M${x(at)} 0V${HEIGHT}` }))),
    h("ul", { class: "legend" }, lines.map(({ name, kind }, index) => h("li", { key: name },
      h("svg", { viewBox: "0 0 18 8", width: "18", height: "8", "aria-hidden": "true" }, h("g", { class: kind ?? "" }, h("path", { class: "line", d: "M1 4H17" }))),
      h("span", null, name), h("span", { class: "now" }, now[index]), h("span", { class: "hint" }, range(inSight[index]))))),
    note && h("p", { class: "hint" }, note));
}

/// The indexes of the values from `first` on, grouped into connected segments.
function joined(times, values, first) {
  const pieces = [];
  for (let place = first; place < times.length; place++) {
    if (values[place] == null) continue;
    const isNext = place > first && values[place - 1] != null && times[place] - times[place - 1] < GAP_MS;
    if (isNext) pieces.at(-1).push(place);
    else pieces.push([place]);
  }
  return pieces;
}

function nearest(times, at) {
  let found = -1;
  times.forEach((time, place) => { if (Math.abs(time - at) < Math.min(GAP_MS, found < 0 ? Infinity : Math.abs(times[found] - at))) found = place; });
  return found;
}

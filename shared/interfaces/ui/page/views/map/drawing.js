// The drawing of the map: columns of boxes, with a line for each edge between neighbouring columns. The number of boxes
// is bounded, so the drawing is as readable with 1,000 services as with 20.

import { h, Part } from "../../lib/dom.js";

/// Maximum number of boxes in a column, and of lines in the overview.
export const MOST_BOXES = 12;
const MOST_LINES = 24;
/// The widths of the weakest and the strongest line, in px.
const THIN = 1.5;
const THICK = 7;
/// Number of times that both columns of the overview are sorted. Further rounds rarely remove a crossing.
const ROUNDS = 4;

/// The keys of the boxes at the ends of an edge.
export const callerKey = (edge) => `from ${edge.FromKind} ${edge.From}`;
export const targetKey = (edge) => `to ${edge.To}`;

/// The strongest edges that fit in two columns. `edges` are sorted by strength.
export function strongest(edges) {
  const callers = new Set();
  const targets = new Set();
  const end = edges.findIndex((edge, at) => at === MOST_LINES || callers.add(callerKey(edge)).size > MOST_BOXES || targets.add(targetKey(edge)).size > MOST_BOXES);
  return end < 0 ? edges : edges.slice(0, end);
}

/// Orders the keys of both columns so that few lines cross: each box moves to the mean position of its neighbours (the
/// barycentre heuristic). The order depends on names and not on rates, so boxes stay in place while the rates vary.
export function untangled(edges) {
  const ends = edges.map((edge) => [callerKey(edge), targetKey(edge)]);
  const neighbours = (key, side) => ends.filter((pair) => pair[side] === key).map((pair) => pair[1 - side]).sort();
  const columns = [[], []];
  // Start in depth-first order, which keeps unconnected parts of the graph apart.
  const visit = (key, side) => {
    if (columns[side].includes(key)) return;
    columns[side].push(key);
    for (const other of neighbours(key, side)) visit(other, 1 - side);
  };
  for (const key of ends.map(([caller]) => caller).sort()) visit(key, 0);
  for (let turn = 0; turn < 2 * ROUNDS; turn++) {
    const side = turn % 2;
    const centre = (key) => {
      const places = neighbours(key, side).map((other) => columns[1 - side].indexOf(other));
      return places.reduce((sum, place) => sum + place) / places.length;
    };
    columns[side].sort((a, b) => centre(a) - centre(b));
  }
  return columns;
}

/// `.graph` is `{ columns, lines }`. A column is `{ title, boxes, none }`, with the text `none` in place of no boxes. A
/// box is `{ key, content, kind }`, and a line `{ from, to, rate, isDashed }` with the keys of two boxes.
class MapDrawing extends Part {
  #graph = null;
  /// The key of the box that has the pointer or the focus. Its lines stand out.
  #marked = null;

  set graph(graph) {
    this.#graph = graph;
    this.update();
  }

  #mark(key) {
    this.#marked = key;
    this.update();
  }

  show() {
    const { columns, lines } = this.#graph;
    const rows = Math.max(1, ...columns.map((column) => column.boxes.length));
    const marked = lines.filter((line) => line.from === this.#marked || line.to === this.#marked);
    return h("div", { class: `map of-${columns.length}`, style: { "--rows": rows } },
      columns.map((column, at) => [at > 0 && this.#lines(columns[at - 1], column, rows, marked), this.#column(column, marked)]));
  }

  #column({ title, boxes, none }, marked) {
    const { lines } = this.#graph;
    const item = ({ key, content, kind }) => {
      const classes = [kind, lines.some((line) => line.to === key) && "target", marked.some((line) => line.from === key || line.to === key) && "marked"];
      const enter = () => this.#mark(key);
      const leave = () => this.#mark(null);
      // The focus does not bubble, so the link or button gets its own handlers.
      const control = { ...content, props: { ...content.props, onFocus: enter, onBlur: leave } };
      return h("li", { key, class: classes.filter(Boolean).join(" "), onPointerenter: enter, onPointerleave: leave }, control);
    };
    return h("div", { class: "column" }, h("h3", null, title), boxes.length > 0 ? h("ul", { "aria-label": title }, boxes.map(item)) : h("p", { class: "hint" }, none));
  }

  /// The lines between two columns, in a drawing that is one unit wide and one unit high for each row.
  #lines(left, right, rows, marked) {
    const { lines } = this.#graph;
    const top = Math.max(...lines.map((line) => line.rate)) || 1;
    const heights = ({ boxes }) => new Map(boxes.map((box, at) => [box.key, (rows - boxes.length + 1) / 2 + at]));
    const [starts, ends] = [left, right].map(heights);
    const path = (line) => {
      const [start, end] = [starts.get(line.from), ends.get(line.to)];
      const emphasis = marked.length === 0 ? "" : marked.includes(line) ? "marked" : "faint";
      return h("path", { d: `M0 ${start}C0.5 ${start} 0.5 ${end} 1 ${end}`, class: `${emphasis} ${line.isDashed ? "dashed" : ""}`,
        "stroke-width": THIN + (THICK - THIN) * Math.sqrt(Math.min(1, line.rate / top)) });
    };
    return h("svg", { viewBox: `0 0 1 ${rows}`, preserveAspectRatio: "none", "aria-hidden": "true" }, lines.filter((line) => starts.has(line.from) && ends.has(line.to)).map(path));
  }
}

customElements.define("map-drawing", MapDrawing);

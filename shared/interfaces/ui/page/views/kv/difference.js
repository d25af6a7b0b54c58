// The difference between two states of a key: changed lines for text, and a description for binary values and flags.

import { h, Part } from "../../lib/dom.js";
import { bytes } from "../../lib/parts.js";
import { commonEnds, lineDiff } from "./line-diff.js";
import { bytesOf, textOf } from "./text.js";

/// Number of lines that are shown before the user asks for all.
const SHOWN = 200;
/// The element and the sign of a line, so that its kind does not depend on colour alone.
const STYLES = { same: ["span", "  "], removed: ["del", "− "], added: ["ins", "+ "] };

/// Describes the difference between two rows of the API. Null: the key does not exist. The element renders only once,
/// so `key` must identify both rows.
export const difference = (key, label, before, after) => h("kv-difference", { key, ".label": label, ".before": before, ".after": after });

function decode(row) {
  if (!row) return { text: "", size: 0 };
  const value = bytesOf(row.Value);
  return { text: textOf(value), size: value.length };
}

function describe(row, { text, size }) {
  if (!row) return "no value";
  return `${text === null ? "binary value" : "text"}, ${bytes(size)}`;
}

/// Splits two texts into lines. A final line feed shows as an empty line only if one of them lacks it.
function split(texts) {
  const haveFinalFeed = texts.every((text) => text === "" || text.endsWith("\n"));
  return texts.map((text) => (text === "" ? [] : (haveFinalFeed ? text.slice(0, -1) : text).split("\n")));
}

/// The line that replaces the line at this position, or that it replaces, if the change concerns only these two.
function counterpart(lines, at) {
  const first = lines[at].kind === "removed" ? at : at - 1;
  const isPair = lines[first]?.kind === "removed" && lines[first + 1]?.kind === "added";
  if (!isPair || lines[first - 1]?.kind === "removed" || lines[first + 2]?.kind === "added") return null;
  return lines[first === at ? at + 1 : first];
}

/// Marks the part of a line that differs from another one.
function emphasized(text, other) {
  const characters = [...text];
  const [start, end] = commonEnds(characters, [...other]);
  if (start + end === 0) return text;
  const slice = (from, to) => characters.slice(from, to).join("");
  return [slice(0, start), h("mark", null, slice(start, characters.length - end)), slice(characters.length - end)];
}

function showLine(line, at, lines) {
  if (line.kind === "skipped") return h("span", { class: "hint" }, `… ${line.count.toLocaleString("en")} unchanged`);
  const [tag, sign] = STYLES[line.kind];
  const visible = ({ text }) => text.replaceAll("\r", "␍");
  const other = counterpart(lines, at);
  return h(tag, null, sign, other ? emphasized(visible(line), visible(other)) : visible(line));
}

class Difference extends Part {
  label = "";
  before = null;
  after = null;
  #limit = SHOWN;

  show() {
    const { before, after } = this;
    const [oldFlags, newFlags] = [before, after].map((row) => String(row?.Flags ?? 0));
    return [this.#value(), after && oldFlags !== newFlags && h("p", { class: "hint" }, `Flags: ${oldFlags} → ${newFlags}`)];
  }

  #value() {
    const { before, after } = this;
    if ((before?.Value ?? "") === (after?.Value ?? "")) return h("p", { class: "hint" }, before && after ? "The value is the same." : "The value is empty.");
    const [old, next] = [before, after].map(decode);
    if (old.text === null || next.text === null) return h("p", { class: "hint" }, `Before: ${describe(before, old)}. After: ${describe(after, next)}.`);
    const lines = lineDiff(...split([old.text, next.text]));
    const showAll = () => {
      this.#limit = Infinity;
      this.update();
    };
    return [
      h("pre", { class: "diff", tabindex: "0", "aria-label": this.label }, lines.slice(0, this.#limit).map(showLine)),
      lines.length > this.#limit && h("p", null, h("button", { type: "button", class: "quiet", onClick: showAll }, `Show all ${lines.length.toLocaleString("en")} lines`)),
    ];
  }
}

customElements.define("kv-difference", Difference);

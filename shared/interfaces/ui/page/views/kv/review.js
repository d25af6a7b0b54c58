// @ts-check
// What the user reviews before keys are written: the difference of one value, or the list of many writes.

import { h } from "../../lib/dom.js";
import { dialog } from "../../lib/parts.js";
import { difference } from "./difference.js";
import { seen } from "./names.js";

/** Number of keys that a list names. */
const LISTED = 500;
/** Deletions are first, so that a long list does not hide them. */
const OPERATIONS = [
  { name: "delete", verb: "delete", tag: "del" },
  { name: "update", verb: "change", tag: "span" },
  { name: "create", verb: "create", tag: "ins" },
];

/** @param {string} text */
const base64 = (text) => btoa(Array.from(new TextEncoder().encode(text), (byte) => String.fromCharCode(byte)).join(""));

/**
 * Shows what a save would change. Returns whether the user has confirmed it.
 * @param {{ value: string, flags: string }} before
 * @param {{ value: string, flags: string }} after
 * @param {string | null} warning
 */
export async function confirmSave(before, after, warning) {
  const [old, next] = [before, after].map(({ value, flags }) => ({ Value: base64(value), Flags: flags || "0" }));
  /** @param {(isConfirmed: boolean) => void} close */
  const content = (close) => [
    warning && h("p", { class: "notice warning", role: "alert" }, warning),
    difference("save", "Your changes", old, next),
    h("div", { class: "actions" },
      h("button", { type: "button", autofocus: Boolean(warning), onClick: () => close(false) }, "Cancel"),
      h("button", { type: "button", class: warning ? "danger" : "primary", autofocus: !warning, onClick: () => close(true) }, warning ? "Save anyway" : "Save")),
  ];
  return await dialog("Save these changes?", content, { isWide: true }) === true;
}

/** @type {(label: string, lines: object[]) => object | false} */
const list = (label, lines) => lines.length > 0 && h("pre", { class: "diff", tabindex: "0", "aria-label": label },
  lines.slice(0, LISTED),
  lines.length > LISTED && h("span", { class: "hint" }, `… ${lines.length - LISTED} more`));

/**
 * The numbers of keys to delete, change and create, and their names.
 * @param {KeyWrite[]} writes
 */
export function writeList(writes) {
  const groups = OPERATIONS.map((operation) => ({ ...operation, rows: writes.filter((write) => write.Operation === operation.name) }));
  return [
    h("p", null, h("strong", null, groups.map(({ verb, rows }) => `${rows.length} to ${verb}`).join(", "))),
    list("Writes", groups.flatMap(({ verb, tag, rows }) => rows.map((row) => h(tag, null, `${verb}  `, seen(row.Key))))),
  ];
}

/** @param {SkippedKey[]} skipped */
export const skippedList = (skipped) => skipped.length > 0 && [
  h("p", { class: "notice warning" }, `${skipped.length} skipped:`),
  list("Skipped keys", skipped.map((row) => h("span", null, seen(row.Key), `: ${row.Summary}`))),
];

/** @type {(title: string, text: string, skipped: SkippedKey[]) => void} */
export function showResult(title, text, skipped) {
  /** @param {() => void} close */
  const content = (close) => [
    h("p", null, text),
    skippedList(skipped),
    h("div", { class: "actions" }, h("button", { type: "button", autofocus: true, onClick: () => close() }, "Done")),
  ];
  dialog(title, content);
}

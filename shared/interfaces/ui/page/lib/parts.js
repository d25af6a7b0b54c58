// Components and helpers shared by several views.

import { h, Part, render } from "./dom.js";
import { datacenter, freshness, InputError, Refusal } from "./api.js";

export const MARKS = { passing: "✓", warning: "!", critical: "✕", down: "✕", degraded: "▼", drained: "‖", doubted: "?" };

/// A status as a word with a symbol, so that it does not depend on colour alone.
export const badge = (status, text = status) => h("span", { class: `badge ${status}` }, h("span", { class: "mark", "aria-hidden": "true" }, MARKS[status] ?? "–"), text);

/// The number in each state (a `Tally`), without zeros.
export const counts = ({ passing, warning, critical, doubted, drained }) => h("span", { class: "counts" },
  [["critical", critical], ["doubted", doubted], ["drained", drained], ["warning", warning], ["passing", passing]].filter(([, count]) => count).map(([status, count]) =>
    h("span", { class: `badge ${status}`, key: status, title: `${count} ${status}` }, h("span", { class: "mark", "aria-hidden": "true" }, MARKS[status]), count, h("span", { class: "unseen" }, ` ${status}`))));

/// Tags or other short texts, up to `most`.
export const tags = (list, most = 8) => h("span", { class: "tags" },
  (list ?? []).slice(0, most).map((tag) => h("span", { class: "tag", title: tag }, tag)),
  list?.length > most && h("span", { class: "tag more", title: list.slice(most).join("\n") }, `+${list.length - most}`));

/// The tags that fit a cell of about `width` characters, and at least one. Those that match the search come first.
export function rowTags(list, filter = "", width = 30) {
  const words = filter.split(/\s+/).filter(Boolean);
  const isFound = (tag) => words.some((word) => matches(word, [tag]));
  const sorted = (list ?? []).toSorted((a, b) => isFound(b) - isFound(a));
  let used = 0;
  const fitting = sorted.filter((tag) => {
    used += tag.length + 3;
    return used <= width;
  });
  return tags(sorted, Math.max(1, fitting.length));
}

/// An address with its port, with brackets around an IPv6 address.
export const socket = (address, port) => (address.includes(":") ? `[${address}]:${port}` : `${address}:${port}`);

/// A list of names and values.
export const pairs = (entries) => h("dl", { class: "pairs" }, entries.filter(([, value]) => value != null && value !== "").map(([name, value]) => h("div", { key: name }, h("dt", null, name), h("dd", null, value))));

/// The header of a view: title, description and actions.
export const head = (title, { sub, actions, back } = {}) => h("header", { class: "head" },
  h("div", null, back && h("a", { class: "back", href: back[0] }, "← ", back[1]), h("h1", null, title), sub && h("p", { class: "sub" }, sub)), actions && h("div", { class: "actions" }, actions));

/// A row of links to the parts of a view. `links` are `[text, URL, whether it is the current part]`.
export const tabs = (label, links) => h("div", { class: "tabs", role: "navigation", "aria-label": label, key: "tabs" },
  links.map(([text, href, isCurrent]) => h("a", { href, "aria-current": isCurrent ? "page" : null }, text)));

/// A section with a heading.
export const panel = (title, ...children) => h("section", { class: "panel", "aria-label": title, key: `panel ${title}` }, title && h("h2", null, title), children);

/// Shown when there is no data, with the reason.
export const empty = (text, ...more) => h("p", { class: "empty" }, text, more);

/// Shown until the first response.
export const waiting = () => h("p", { class: "empty", role: "status" }, "Loading …");

/// An error message, with advice after a 403. The page's header reports a lost datacenter.
export function trouble(error) {
  if (!error) return null;
  if (error.status === 503 && datacenter() && !freshness.value.isAnswering) return h("p", { class: "empty", key: "trouble" }, `No data from ${datacenter()} yet.`);
  if (error instanceof InputError) return h("div", { class: "notice critical", role: "alert", key: "trouble" }, error.message);
  const denied = error instanceof Refusal && error.status === 403;
  return h("div", { class: "notice critical", role: "alert", key: "trouble" }, h("strong", null, denied ? "Not allowed. " : "Request failed. "),
    error.message, denied && " To use another token, press “Token” above.");
}

/// A search field.
export const search = (value, onInput, label = "Search") => h("input", { class: "search", type: "search", "aria-label": label, placeholder: label, value: value ?? "", autocomplete: "off", spellcheck: "false", onInput: (event) => onInput(event.target.value) });

/// A group of buttons, one of which is selected. `options` are `[value, text]`.
export const choice = (label, options, value, onChoose) => h("div", { class: "choice", role: "group", "aria-label": label },
  options.map(([each, text]) => h("button", { type: "button", key: each, "aria-pressed": String(each === value), onClick: () => onChoose(each) }, text)));

/// A drop-down list. `options` are `[value, text]`. Another value, as from a URL, becomes a further option.
export function menu(label, options, value, onChoose) {
  const all = options.some(([each]) => each === value) ? options : [...options, [value, value]];
  return h("select", { "aria-label": label, value, onChange: (event) => onChoose(event.target.value) },
    all.map(([each, text]) => h("option", { key: each, value: each }, text)));
}

/// Lets the browser save a text or bytes as a file.
export function download(name, content) {
  const href = URL.createObjectURL(new Blob([content], { type: "application/octet-stream" }));
  Object.assign(document.createElement("a"), { href, download: name }).click();
  setTimeout(() => URL.revokeObjectURL(href), 10_000);
}

/// A button that copies a text and confirms it.
export const copy = (text, label = "Copy") => h("button", { type: "button", class: "quiet", "aria-label": `${label}: ${text}`, onClick: async (event) => {
  const button = event.currentTarget;
  try { await navigator.clipboard.writeText(text); tell("Copied."); } catch { select(button.previousElementSibling ?? button); }
} }, label);

function select(node) {
  getSelection().selectAllChildren(node);
}

/// Quotes a text for a shell command.
export const shell = (text) => (/^[\w@%+=:,./-]+$/.test(text) ? text : `'${text.replaceAll("'", "'\\''")}'`);

/// A command line or name with a button to copy it.
export const line = (text) => h("span", { class: "line" }, h("code", null, text), copy(text));

/// The time since a moment (ms since 1970), in words.
export function ago(at, now = Date.now()) {
  const seconds = Math.max(0, Math.round((now - at) / 1000));
  if (seconds < 2) return "just now";
  if (seconds < 60) return `${seconds} s ago`;
  if (seconds < 3600) return `${Math.floor(seconds / 60)} min ago`;
  if (seconds < 86400) return `${Math.floor(seconds / 3600)} h ago`;
  return `${Math.floor(seconds / 86400)} days ago`;
}

/// The time of the last change (RFC 3339), in words, with the exact time as a tooltip.
export const since = (moment) => h("time", { class: "hint", datetime: moment, title: new Date(moment).toLocaleString() }, `changed ${ago(Date.parse(moment))}`);

/// Calls `update` periodically, to refresh relative times like “2 min ago”.
export function aging(update, signal, everyMs = 5000) {
  const ticking = setInterval(() => { if (!document.hidden) update(); }, everyMs);
  signal.addEventListener("abort", () => clearInterval(ticking));
}

/// A number with its noun.
export const some = (count, one, more = `${one}s`) => `${count.toLocaleString("en")} ${count === 1 ? one : more}`;

/// Formats a duration in ms.
export function duration(ms) {
  if (ms < 1) return `${Math.round(ms * 1000)} µs`;
  if (ms < 1000) return `${ms < 10 ? ms.toFixed(1) : Math.round(ms)} ms`;
  const seconds = ms / 1000;
  if (seconds < 60) return `${seconds < 10 ? seconds.toFixed(1) : Math.round(seconds)} s`;
  if (seconds < 3600) return `${Math.floor(seconds / 60)} min ${Math.round(seconds % 60)} s`;
  return seconds < 86400 ? `${Math.floor(seconds / 3600)} h ${Math.floor((seconds % 3600) / 60)} min` : `${Math.floor(seconds / 86400)} d ${Math.floor((seconds % 86400) / 3600)} h`;
}

/// An agent reports an unknown age as 100 years, in ms.
const UNKNOWN_AGE_MS = 100 * 365 * 86400 * 1000;

/// The age of data in words that can follow “is”.
export const dataAge = (ms) => (ms >= UNKNOWN_AGE_MS ? "of unknown age" : `${duration(ms)} old`);

/// Formats a number of bytes.
export function bytes(count) {
  if (count < 1024) return `${count} B`;
  if (count < 1048576) return `${(count / 1024).toFixed(1)} KiB`;
  return count < 1073741824 ? `${(count / 1048576).toFixed(1)} MiB` : `${(count / 1073741824).toFixed(2)} GiB`;
}

/// Whether every word of `text` occurs in one of `where`, ignoring case.
export function matches(text, where) {
  const all = where.join("\n").toLowerCase();
  return text.toLowerCase().split(/\s+/).every((word) => all.includes(word));
}

/// Whether two names are equal. The registry ignores the case of names.
export const isSameName = (one, other) => one.toLowerCase() === other.toLowerCase();

/// Shows a message for a moment and announces it to screen readers.
export function tell(text, kind = "") {
  const place = document.getElementById("told");
  const item = document.createElement("p");
  item.className = kind;
  item.textContent = text;
  place.append(item);
  setTimeout(() => item.remove(), 6000);
}

/// Opens a dialog. `show(close, refuse)` returns its content. Resolves to the argument of `close`, or null if the
/// dialog is dismissed. `refuse(error)` shows an error and keeps the dialog open.
export function dialog(title, show, { isWide = false } = {}) {
  return new Promise((resolve) => {
    const before = document.activeElement;
    const box = document.createElement("dialog");
    box.className = isWide ? "wide" : "";
    box.setAttribute("aria-label", title);
    let result = null, error = null;
    const close = (value = null) => { result = value; box.close(); };
    const refuse = (why) => {
      // An action continues after its dialog is dismissed, and its failure must not go unnoticed.
      if (!box.open) return void showFailure(title, why);
      error = why;
      draw();
      box.scrollTo(0, 0);
    };
    const draw = () => render(box, h("div", { class: "dialog" }, h("h2", null, title), trouble(error), show(close, refuse, draw)));
    box.addEventListener("close", () => { box.remove(); (before?.isConnected ? before : document.getElementById("main"))?.focus({ preventScroll: true }); resolve(result); });
    draw();
    document.body.append(box);
    box.showModal();
  });
}

function showFailure(title, error) {
  return dialog(title, (close) => [trouble(error), h("div", { class: "actions" }, h("button", { type: "button", onClick: () => close() }, "Close"))]);
}

/// Asks for confirmation of an irreversible action. Returns whether the user confirmed.
export async function confirm(title, text, action = "Delete") {
  return await dialog(title, (close) => [h("p", null, text), h("div", { class: "actions" },
    h("button", { type: "button", autofocus: true, onClick: () => close(false) }, "Cancel"), h("button", { type: "button", class: "danger", onClick: () => close(true) }, action))]) === true;
}

/// A form in a dialog. `fields(draw)` returns its content, and `act()`
/// submits it. If `act` throws, the dialog shows the error and stays open.
export function form(title, fields, act, { action = "Save", isWide = false } = {}) {
  let isBusy = false;
  return dialog(title, (close, refuse, draw) => h("form", { onSubmit: async (event) => {
    event.preventDefault();
    if (isBusy) return;
    isBusy = true;
    try { close(await act() ?? true); } catch (error) { refuse(error); } finally { isBusy = false; }
  } }, fields(draw), h("div", { class: "actions" }, h("button", { type: "button", onClick: () => close(null) }, "Cancel"), h("button", { type: "submit", class: "primary" }, action))), { isWide });
}

/// A labelled form field. `input` describes its control.
export const field = (label, input, hint) => h("label", { class: "field" }, h("span", null, label), input, hint && h("small", null, hint));

/// A list of any length that renders only the visible rows. `.rows` are the items, and `.row(item, index)` describes
/// one, with a `key`. All rows have the height `--row` of the stylesheet.
class VirtualRows extends Part {
  rows = [];
  #top = 0;
  #end = 40;

  start(signal) {
    const look = () => this.#look();
    addEventListener("scroll", look, { signal, passive: true });
    addEventListener("resize", look, { signal, passive: true });
    requestAnimationFrame(look);
  }

  set items(rows) {
    this.rows = rows;
    this.update();
    requestAnimationFrame(() => this.#look());
  }

  get #height() {
    return parseFloat(getComputedStyle(this).getPropertyValue("--row")) * parseFloat(getComputedStyle(document.documentElement).fontSize) || 44;
  }

  #look() {
    if (!this.isConnected) return;
    const height = this.#height, box = this.getBoundingClientRect();
    const top = Math.max(0, Math.floor(-box.top / height) - 8), end = Math.ceil((innerHeight - box.top) / height) + 8;
    if (top === this.#top && end === this.#end) return;
    this.#top = top;
    this.#end = end;
    this.update();
  }

  show() {
    const height = this.#height;
    const top = Math.min(this.#top, this.rows.length), end = Math.min(this.#end, this.rows.length);
    this.style.setProperty("height", `${this.rows.length * height}px`);
    return h("div", { class: "window", role: "presentation", style: { transform: `translateY(${top * height}px)` } }, this.rows.slice(top, end).map((item, index) => this.row(item, top + index)));
  }
}
customElements.define("virtual-rows", VirtualRows);

/// Gives a cell its text as a tooltip if it is cut off.
function revealCell({ currentTarget: cell }) {
  const isCut = [cell, ...cell.children].some((box) => box.scrollWidth > box.clientWidth || box.scrollHeight > box.clientHeight + 1);
  cell.title = isCut ? cell.innerText : "";
}

/// A table of any length. `columns` are the headings, `rows` the items,
/// `cells(row)` describes the cells of one, and `key(row)` identifies it.
export function table(label, columns, rows, key, cells, kind = "") {
  return h("div", { class: `table ${kind}`, role: "table", "aria-label": label, "aria-rowcount": rows.length + 1 },
    h("div", { class: "row heads", role: "row", "aria-rowindex": 1 }, columns.map((column) => h("span", { role: "columnheader" }, column))),
    h("virtual-rows", { role: "rowgroup", ".row": (row, index) => h("div", { class: "row", role: "row", key: key(row), "aria-rowindex": index + 2 }, cells(row).map((cell) => h("span", { role: "cell", onMouseenter: revealCell }, cell))), ".items": rows }));
}

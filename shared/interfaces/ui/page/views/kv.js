// Keys and values: the folders and keys of one level, and a single
// key. A folder is the common prefix of keys up to a slash.

import { h, Part } from "../lib/dom.js";
import { ask, datacenter, isUnaskable, token } from "../lib/api.js";
import { sleep, watch } from "../lib/live.js";
import { go, look, place } from "../lib/route.js";
import { choice, empty, field, form, head, search, table, tell, trouble, waiting } from "../lib/parts.js";
import { may, permissions, readOnly } from "../lib/permissions.js";
import { at, crumbs, folder, path, plain, seen, unaskableNotice } from "./kv/names.js";
import { button, keyBox } from "./kv/key.js";
import { restoreFolder } from "./kv/restore.js";
import { exportKeys, importKeys } from "./kv/transfer.js";
import "./kv/deleted.js";
import "./kv/search.js";

/// Above this number of rows, the list is filtered when typing stops, not at each keystroke.
const MANY = 5000;
const SCOPES = [["", "This level"], ["names", "All folders"], ["values", "With values"]];

const count = (number, one, many) => `${number.toLocaleString("en")} ${number === 1 ? one : many}`;

class Keys extends Part {
  start(signal) {
    place.listen(() => (place.value.names[0] === "kv" ? this.update() : null), signal);
  }

  show() {
    const { names, query } = place.value;
    const key = query.get("key"), prefix = query.get("prefix") ?? names.slice(1).map((name) => `${name}/`).join("");
    if (key || prefix) document.title = `${plain(key || prefix)} · Key/value · Lictor`;
    return key ? h("kv-page", { key: `key ${key}`, class: "view", ".name": key }) : h("kv-level", { key: `level ${prefix}`, class: "view", ".prefix": prefix });
  }
}

/// The last displayed level, so that returning from a key shows it immediately, at the same scroll position.
let kept = null;

class Level extends Part {
  prefix = "";
  #keys = null;
  #names = [];
  #rows = null;
  #filter = "";
  #error = null;
  #jump = "";
  #pause = 0;

  start(signal) {
    const who = `${datacenter()} ${token.value}`;
    if (kept?.prefix === this.prefix && kept.who === who) this.#take(kept.keys);
    watch(path(this.prefix), {
      query: { keys: true, separator: "/" }, signal,
      take: (keys) => {
        this.#take(keys ?? []);
        kept = { prefix: this.prefix, who: `${datacenter()} ${token.value}`, keys: this.#keys };
        // Each change below a level returns the whole level, so long levels are updated less often.
        return sleep(this.#keys.length / 50, signal);
      },
      fail: (error) => {
        this.#error = error;
        if (error.status === 403) this.#keys = kept = null;
        this.update();
      },
    });
    for (const cell of [place, permissions]) cell.listen(() => this.update(), signal);
  }

  #take(keys) {
    this.#error = null;
    // Changed values also wake the query, but the list of names is usually the same.
    if (!this.#keys || keys.length !== this.#keys.length || keys.some((key, index) => key !== this.#keys[index])) {
      const isFolder = (key) => key.endsWith("/") && key !== this.prefix;
      this.#keys = keys;
      this.#names = [...keys.filter(isFolder), ...keys.filter((key) => !isFolder(key))];
      this.#rows = null;
    }
    this.update();
  }

  /// The rows that match the filter. Returns the same array until the rows or the filter change.
  #filtered(filter) {
    if (this.#rows && filter === this.#filter) return this.#rows;
    const words = filter.toLowerCase().split(/\s+/).filter(Boolean), start = folder(this.prefix).length;
    this.#filter = filter;
    const isLike = (name) => words.every((word) => name.includes(word));
    this.#rows = words.length ? this.#names.filter((key) => isLike(key.slice(start).toLowerCase())) : this.#names;
    return this.#rows;
  }

  show() {
    const filter = place.value.query.get("filter") ?? "", prefix = this.prefix, rows = this.#filtered(filter), all = this.#names.length;
    if (isUnaskable(prefix)) return [crumbs(prefix, true), head(seen(prefix)), unaskableNotice(prefix, ["export", "delete -recurse"])];

    const showsDeleted = place.value.query.has("deleted");
    const scope = place.value.query.get("in") ?? "";
    const folders = this.#names.findLastIndex((key) => key.endsWith("/") && key !== prefix) + 1;
    return [
      crumbs(prefix, true),
      head(prefix ? seen(prefix.slice(folder(prefix.slice(0, -1)).length)) : "Key/value", {
        sub: this.#keys && [`${count(folders, "folder", "folders")}, ${count(all - folders, "key", "keys")}`, filter && !scope && `; ${rows.length.toLocaleString("en")} shown`],
        actions: this.#actions(showsDeleted),
      }),
      showsDeleted && this.#keys && h("kv-deleted", { key: "deleted", class: "view", ".prefix": prefix, ".names": this.#keys }),
      h("div", { class: "bar", key: "bar" },
        search(filter, (text) => this.#search(text), "Search keys"),
        choice("Search in", SCOPES, scope, (value) => look({ in: value })),
        h("form", { class: "bar jump", onSubmit: (event) => { event.preventDefault(); this.#go(this.#jump.toWellFormed()); } },
          keyBox({ "aria-label": "Go to a key or prefix", placeholder: "Go to a key or prefix" }, (text) => { this.#jump = text; }),
          h("button", { type: "submit" }, "Go"))),
      trouble(this.#error),
      scope ? h("kv-search", { key: `search ${scope}`, class: "view", ".prefix": prefix, ".readsValues": scope === "values", ".filter": filter })
        : !this.#keys ? !this.#error && waiting()
        : rows.length === 0 ? empty(all ? ["No matching keys at this level. ", folders > 0 && button("Search all folders", () => look({ in: "names" }))]
          : prefix ? "No keys with this prefix, or none that this token may see." : "No keys, or none that this token may see.")
        : table("Keys", ["Name", "Kind"], rows, (key) => key, (key) => this.#row(key), "keys"),
    ];
  }

  #actions(showsDeleted) {
    const { prefix } = this;
    const hasKeys = this.#names.length > 0;
    const writesAny = may("write", "key", prefix, "any");
    const writesAll = may("write", "key", prefix, "all");
    const readsAll = may("read", "key", prefix, "all");
    const report = (error) => tell(error.message, "critical");
    const action = (text, onClick, style) => button(text, onClick, { key: text, class: style });
    return [
      readOnly("key", prefix, "any"),
      button(showsDeleted ? "Hide deleted keys" : "Show deleted keys", () => look({ deleted: showsDeleted ? null : "1" }), { key: "deleted" }),
      hasKeys && action("Export", () => exportKeys(prefix, readsAll).catch(report)),
      writesAny && action("Import …", importKeys),
      writesAll && action("Restore …", () => restoreFolder(prefix).catch(report)),
      writesAll && hasKeys && prefix !== "" && action("Delete all …", () => this.#delete(), "danger"),
      writesAny && action("New key …", () => this.#create(), "primary"),
    ];
  }

  #row(key) {
    if (key === this.prefix) return [h("a", { href: at({ key }), title: plain(key) }, seen(key)), "Key with this name"];
    const isFolder = key.endsWith("/");
    return [h("a", { href: at(isFolder ? { prefix: key } : { key }), title: plain(key) }, seen(key.slice(folder(this.prefix).length))), isFolder ? "Folder" : "Key"];
  }

  #search(text) {
    clearTimeout(this.#pause);
    this.#pause = setTimeout(() => this.isConnected && look({ filter: text }), this.#names.length > MANY ? 150 : 0);
  }

  /// Opens the key with this name if it exists, else the level with this prefix.
  async #go(text) {
    let found = [];
    if (text) found = await ask(path(text), { query: { keys: true, separator: "/" }, orNothing: true }).then(({ body }) => body ?? [], () => []);
    const isPrefix = !text || text.endsWith("/") || (found.length > 0 && !found.includes(text));
    go(at(isPrefix ? { prefix: found.length === 1 && found[0] === `${text}/` ? found[0] : text } : { key: text }));
  }

  #create() {
    let key = this.prefix;
    form("New key", () => [field("Key", keyBox({ value: key, autofocus: true }, (text) => { key = text; }), "The full key, including its folders. An existing key is opened.")], () => {
      if (!key) throw new Error("Enter a key.");
      go(at({ key: key.toWellFormed() }));
    }, { action: "Continue" });
  }

  async #delete() {
    let typed = "", all;
    const { prefix } = this;
    try { all = (await ask(path(prefix), { query: { keys: true }, orNothing: true })).body?.length ?? 0; } catch (error) { this.#error = error; this.update(); return; }
    await form(`Delete ${count(all, "key", "keys")}?`, () => [
      h("p", null, "This deletes all keys that start with ", h("code", null, seen(prefix)), ", including locked ones. Only keys that have a history can be restored."),
      field("Type the prefix to confirm", keyBox({ autofocus: true }, (text) => { typed = text; }), plain(prefix)),
    ], async () => {
      if (typed !== prefix && typed !== plain(prefix)) throw new Error("The text does not match the prefix.");
      await ask(path(prefix), { method: "DELETE", query: { recurse: true } });
      tell(`Deleted: ${plain(prefix)}`);
    }, { action: "Delete all" });
  }
}

customElements.define("kv-level", Level);
customElements.define("view-kv", Keys);

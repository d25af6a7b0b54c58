// Names of keys: their URLs on the page and at the agent, and their formatting.

import { h } from "../../lib/dom.js";
import { datacenter, NameError, part } from "../../lib/api.js";
import { line, shell } from "../../lib/parts.js";
import { to } from "../../lib/route.js";

/// The URL of a folder (`{ prefix }`) or a key (`{ key }`). The name is
/// in the query, where browsers do not normalize `//`, `..` and `%`.
export function at(what) {
  const [path, query] = to("kv").split("?"), all = new URLSearchParams(query);
  for (const name in what) all.set(name, what[name]);
  return `${path}?${all}`;
}

/// The path of a key in the agent's API.
export const path = (key) => `/v1/kv/${part(key)}`;

/// Stands in the place of a key or folder that the page cannot request. `commands` are those of `lictor kv` that can.
export function unaskableNotice(name, commands) {
  // The commands remove one leading slash, so `/` alone would mean all keys.
  const argument = shell(name.startsWith("/") ? `/${name}` : name);
  const where = datacenter() ? `-datacenter=${shell(datacenter())} ` : "";
  const endOfFlags = name.startsWith("-") ? "-- " : "";
  return [
    h("p", { class: "notice warning" }, new NameError(plain(name), "Use the command line:").message),
    commands.map((command) => line(`lictor kv ${command} ${where}${endOfFlags}${argument}`)),
  ];
}

/// Makes invisible characters and those that change the text direction visible.
export const plain = (text) => text.replace(/^ +| +$/g, (spaces) => "␣".repeat(spaces.length))
  .replace(/[\0-\x1f\x7f-\x9f\u200b\u200e\u200f\u202a-\u202e\u2066-\u2069\ufeff]/g, (char) => `‹U+${char.charCodeAt(0).toString(16).toUpperCase().padStart(4, "0")}›`);
export const seen = (text) => h("bdi", { class: "key" }, plain(text));

/// The folder of a key, with its slash.
export const folder = (key) => key.slice(0, key.lastIndexOf("/") + 1);

/// Links to the parent folders of a prefix. With `isHere`, the last one is the current location.
export function crumbs(prefix, isHere) {
  const parts = prefix.match(/[^/]*\/|[^/]+$/g) ?? [];
  let way = "";
  const links = [["", "All keys"], ...parts.map((name) => [way += name, name])];
  return h("div", { class: "crumbs", role: "navigation", "aria-label": "Folders", key: "crumbs" }, links.map(([to, name], index) =>
    h("a", { key: to, href: at({ prefix: to }), "aria-current": isHere && index === links.length - 1 ? "page" : null }, index ? seen(name) : name)));
}

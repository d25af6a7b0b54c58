// The page's location. Every view has a URL that can be shared: the path selects the
// view and its subject, the query parameters (`filter`, `dc`, ...) its settings.

import { Cell, datacenter, isUnaskable } from "./api.js";

const base = new URL(document.baseURI).pathname;
/// Stands in the path for a name that would be normalized there. The query parameter `named` then has the name.
const PLACEHOLDER = "-";

/// The current location: `{ names: [..], query: URLSearchParams }` with the decoded path segments.
export const place = new Cell(read());

function read() {
  const rest = location.pathname.startsWith(base) ? location.pathname.slice(base.length) : "";
  const names = rest.split("/").map(decode);
  while (names.length > 1 && names.at(-1) === "") names.pop();
  if (names[0] === "numbers") names[0] = "metrics";
  const query = new URLSearchParams(location.search);
  return { names: names.map((name) => (name === PLACEHOLDER ? query.get("named") ?? name : name)), query };
}

function decode(text) {
  try { return decodeURIComponent(text); } catch { return text; }
}

/// The URL of a location in the same datacenter. `names` are escaped here. At most one is from the registry.
export function to(...names) {
  const named = names.find((name) => name && isUnaskable(`${name}/`));
  const segments = names.map((name) => (name === named ? PLACEHOLDER : encodeURIComponent(name)));
  return withQuery(base + segments.join("/"), { named, dc: datacenter() });
}

/// Adds query parameters to a URL of `to`, without empty ones.
export function withQuery(address, parameters) {
  const query = new URLSearchParams(Object.entries(parameters).filter(([, value]) => value)).toString();
  return query ? `${address}${address.includes("?") ? "&" : "?"}${query}` : address;
}

/// The URL of an instance. The ID is in the query, where slashes and dots are not normalized.
export const toInstance = (service, node, id) => withQuery(to("services", service, "instance"), { node, id });

/// Called before leaving the current location. Returns whether this is
/// allowed, possibly as a promise. Null: leaving is always allowed.
export const leaving = { ask: null };

let isAsking = false;

async function mayLeave() {
  if (isAsking) return false;
  isAsking = true;
  try {
    if (!(await leaving.ask())) return false;
  } finally { isAsking = false; }
  leaving.ask = null;
  return true;
}

/// Navigates to a URL.
export async function go(address, { replace = false } = {}) {
  if (leaving.ask && !(await mayLeave())) return;
  history[replace ? "replaceState" : "pushState"](null, "", address);
  moved(replace);
}

/// Changes query parameters of the current view; null removes one. This adds no entry to the browser's history.
export function look(changes) {
  const query = new URLSearchParams(location.search);
  for (const [name, value] of Object.entries(changes)) value ? query.set(name, value) : query.delete(name);
  const text = query.toString();
  go(location.pathname + (text ? `?${text}` : ""), { replace: true });
}

let shown = location.href, shownDatacenter = datacenter();

function moved(isSameView) {
  shown = location.href;
  place.value = read();
  if (datacenter() !== shownDatacenter) {
    shownDatacenter = datacenter();
    dispatchEvent(new Event("lictor-datacenter"));
  }
  if (!isSameView) {
    scrollTo(0, 0);
    document.getElementById("main")?.focus({ preventScroll: true });
  }
}

addEventListener("popstate", async () => {
  // Requests take their datacenter from the URL, so an open dialog would write to the other one.
  if (datacenter() !== shownDatacenter && document.querySelector("dialog[open]")) {
    history.pushState(null, "", shown);
    return;
  }
  if (leaving.ask) {
    // The browser has already changed the URL: restore it until the user has answered.
    history.pushState(null, "", shown);
    if (await mayLeave()) history.back();
    return;
  }
  moved(true);
});

// Follows links within the page without reloading it.
addEventListener("click", (event) => {
  const link = event.composedPath().find((node) => node.localName === "a" && node.href);
  if (!link || event.defaultPrevented || event.button || event.metaKey || event.ctrlKey || event.shiftKey || event.altKey) return;
  if (link.target || link.hasAttribute("download") || link.origin !== location.origin || !link.pathname.startsWith(base)) return;
  // Links to an anchor are relative to the base URL, not to the view, so the browser cannot follow them.
  if (link.hash) { event.preventDefault(); document.getElementById(link.hash.slice(1))?.focus(); return; }
  event.preventDefault();
  go(link.href);
});

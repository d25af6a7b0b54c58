// The page: header, navigation, and the selected view.

import { h, Part } from "./lib/dom.js";
import { agent, datacenter, datacenters, freshness, token } from "./lib/api.js";
import { POLL_MS, watch } from "./lib/live.js";
import { loadAgent, tokenButton, tokenNotice, tokenProblem } from "./lib/login.js";
import { go, look, place, to } from "./lib/route.js";
import { dataAge, isSameName } from "./lib/parts.js";
import { permissions, readsCatalog } from "./lib/permissions.js";

/// The views by the first path segment: link text, module, and the key that selects it after `g`.
const VIEWS = {
  __proto__: null,
  "": ["Overview", "overview", "o"],
  services: ["Services", "services", "s"],
  map: ["Map", "map", "p"],
  nodes: ["Nodes", "nodes", "n"],
  drains: ["Drains", "drains", "d"],
  intentions: ["Intentions", "intentions", "i"],
  timeline: ["Timeline", "timeline", "t"],
  kv: ["Key/value", "kv", "k"],
  sessions: ["Sessions", "sessions", "l"],
  queries: ["Queries", "queries", "q"],
  access: ["Access", "access", "a"],
  top: ["Top", "top", "c"],
  metrics: ["Metrics", "numbers", "m"],
};

/// The view of a path segment, if the agent offers it. Intentions exist only while the service mesh is on.
const viewAt = (path) => (path === "intentions" && !agent.value?.Mesh ? undefined : VIEWS[path]);
const offeredViews = () => Object.entries(VIEWS).filter(([path]) => viewAt(path));

class Page extends Part {
  #loaded = new Set();
  /// Whether the user has been notified of outdated data.
  #wasOld = false;
  #wasReachable = true;
  #wasTold = true;
  /// Each logout replaces the view, which would otherwise keep its data until the agent refuses it.
  #logouts = 0;

  start(signal) {
    for (const cell of [place, freshness, token, tokenProblem, permissions, agent, datacenters]) cell.listen(() => this.update(), signal);
    place.listen(() => this.#load(), signal);
    agent.listen(() => place.value.names[0] === "intentions" && this.#load(), signal);
    for (const cell of [place, agent]) cell.listen(dropOwnDatacenter, signal);
    token.listen(loadAgent, signal);
    token.listen(() => { if (!token.value) this.#logouts++; }, signal);
    freshness.listen(() => {
      const { isReachable } = freshness.value, isBack = isReachable && !this.#wasReachable;
      this.#wasReachable = isReachable;
      // The agent may have been upgraded.
      if (isBack) loadAgent();
      // The agent refuses the stream once the token has expired.
      else if (freshness.value.isTold !== this.#wasTold) loadAgent();
      this.#wasTold = freshness.value.isTold;
    }, signal);
    watch("/v1/catalog/datacenters", { query: { dc: "" }, pollMs: POLL_MS, signal, take: (names) => { if (names.join() !== datacenters.value.join()) datacenters.value = names; } });
    addEventListener("keydown", keys, { signal });
    this.#load();
    loadAgent();
    applyTheme(localStorage.getItem("lictor-theme"));
  }

  /// Loads the view's module before its first use.
  async #load() {
    const view = viewAt(place.value.names[0]);
    document.title = `${[...place.value.names.slice(1).reverse(), view?.[0] ?? "Page not found"].join(" · ")} · Lictor`;
    if (!view || this.#loaded.has(view[1])) return;
    await import(`./views/${view[1]}.js`);
    this.#loaded.add(view[1]);
    this.update();
  }

  show() {
    const [name] = place.value.names;
    const view = viewAt(name);
    // Until the agent has answered, it is not known whether it offers the view.
    const isMissing = !view && !(name in VIEWS && agent.value === undefined);
    return [
      h("header", { class: "top" },
        h("a", { class: "brand", href: to("") }, h("img", { src: "icon.svg", alt: "", width: "28", height: "28" }), "Lictor"),
        this.#where(), this.#freshness(),
        tokenButton(),
        h("button", { type: "button", "aria-label": "Switch theme", title: "Switch theme", onClick: turnTheme }, "◐")),
      h("nav", { "aria-label": "Views" }, offeredViews().map(([path, [text]]) =>
        h("a", { key: path, href: to(path), "aria-current": path === name ? "page" : null }, text))),
      h("main", { id: "main", tabindex: "-1" },
        needsToken() && tokenNotice(),
        isMissing ? h("div", { key: "nothing" }, h("h1", null, "Page not found"), h("p", { class: "empty" }, "This address does not exist. ", h("a", { href: to("") }, "Go to the overview")))
          : view && this.#loaded.has(view[1]) && h(`view-${view[1]}`, { key: `${view[1]} ${datacenter()} ${this.#logouts}` })),
      // A custom element renders its own children, so messages in it are preserved.
      h("told-lines", { id: "told", role: "status", "aria-live": "polite", key: "told" }),
    ];
  }

  #where() {
    const own = agent.value?.Datacenter ?? "", here = datacenter() || own;
    // Include the selected datacenter: the agent removes one that has been lost for long from the list.
    const names = [...new Set([...datacenters.value, here])].filter(Boolean).sort();
    if (names.length < 2) return h("span", { class: "where" }, own);
    return h("select", { class: "where", "aria-label": "Datacenter", value: here, onChange: (event) => look({ dc: event.target.value === own ? null : event.target.value }) },
      names.map((name) => h("option", { key: name, value: name }, name)));
  }

  /// The age of the displayed data. The text for screen readers contains no numbers, so that it is announced only once.
  #freshness() {
    const { isReachable, isAnswering, isTold, knowsLeader, ageMs } = freshness.value;
    const [kind, text, more] = !isReachable ? ["critical", "This agent does not respond; the data may be outdated"]
      : !isAnswering ? ["critical", datacenters.value.includes(datacenter()) ? `${datacenter()} does not respond; the data may be outdated` : `Unknown datacenter: ${datacenter()}`]
      : !knowsLeader ? ["warning", "No leader", `; the data is ${dataAge(ageMs)}`]
      : needsToken() ? ["warning", token.value ? "Invalid token" : "No token"]
      : !isTold ? ["warning", "No change notifications; the page refreshes periodically"]
      : ageMs > 5000 ? ["warning", "Outdated data", `: ${dataAge(ageMs)}`] : ["passing", "Live"];
    const isOld = kind !== "passing";
    this.#wasOld ||= isOld;
    return [h("span", { class: `freshness ${kind}`, key: "freshness" }, h("span", { class: "dot", "aria-hidden": "true" }), h("span", null, text, more)),
      h("span", { class: "unseen", key: "heard", role: "status" }, isOld ? text : this.#wasOld ? "Live again" : "")];
  }
}

/// Nobody is asked for a token where the anonymous one may read the whole catalog.
const needsToken = () => Boolean(tokenProblem.value) && readsCatalog() === false;

/// Views take any `dc` for another datacenter, but the addresses of Consul's page also name the agent's own.
function dropOwnDatacenter() {
  if (agent.value && isSameName(datacenter(), agent.value.Datacenter)) look({ dc: null });
}

function applyTheme(theme) {
  if (theme) document.documentElement.dataset.theme = theme;
}

function turnTheme() {
  const isDark = (document.documentElement.dataset.theme ?? (matchMedia("(prefers-color-scheme: dark)").matches ? "dark" : "light")) === "dark";
  localStorage.setItem("lictor-theme", isDark ? "light" : "dark");
  applyTheme(isDark ? "light" : "dark");
}

let isAfterG = false;

/// Keyboard shortcuts: `/` to search, `g` and a letter to select a view.
function keys(event) {
  if (event.ctrlKey || event.metaKey || event.altKey || /^(INPUT|TEXTAREA|SELECT)$/.test(event.target.tagName) || document.querySelector("dialog[open]")) return;
  if (event.key === "/") {
    const box = document.querySelector("main .search");
    if (box) { event.preventDefault(); box.focus(); }
  } else if (isAfterG) {
    const found = offeredViews().find(([, [, , key]]) => key === event.key);
    if (found) go(to(found[0]));
  }
  isAfterG = event.key === "g" && !isAfterG;
}

customElements.define("lictor-page", Page);

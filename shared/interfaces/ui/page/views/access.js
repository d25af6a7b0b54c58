// Access control: tokens, policies, roles, auth methods and hosts. This module loads the data and passes it to
// `access/list.js`, `access/item.js`, `access/hosts.js` and `access/edit.js`. Secrets are removed when a response arrives.

import { h, Part } from "../lib/dom.js";
import { agent, datacenter, token } from "../lib/api.js";
import { watch } from "../lib/live.js";
import { place, to } from "../lib/route.js";
import { empty, head, line, panel, tabs, trouble, waiting } from "../lib/parts.js";
import { may, permissions, readOnly } from "../lib/permissions.js";
import { button, called, facts, grants, KINDS, LISTED, links, some, updates } from "./access/kinds.js";
import { edit } from "./access/edit.js";
import { hostsView, MEMBERSHIPS, ordinaryTokens } from "./access/hosts.js";
import { moment } from "./access/item.js";
import "./access/list.js";

const NOTHING = { tokens: [], roles: [], rules: [] };

class Access extends Part {
  #data = { errors: {} };
  #followed = new Map();

  start(signal) {
    this.#followed = new Map();
    for (const cell of [place, token, permissions]) cell.listen(() => place.value.names[0] === "access" && this.update(), signal);
    // Wait until the agent has reported whether access control is enabled.
    const begin = () => { if (agent.value !== undefined && agent.value?.Access !== false) this.#follow("policies", signal); this.update(); };
    agent.listen(begin, signal);
    begin();
  }

  /// Loads and updates the objects of a kind. The other kinds are loaded only if policies may be read.
  #follow(kind, signal) {
    if (this.#followed.has(kind)) return;
    this.#followed.set(kind, null);
    this.#followed.set(kind, watch(kind === "own" ? "/v1/acl/token/self" : MEMBERSHIPS[kind] ?? KINDS[kind].list, {
      ...updates(kind), signal,
      take: (body) => {
        for (const row of [body ?? []].flat()) delete row.SecretID;
        this.#set(kind, kind === "own" ? body : body ?? [], null);
        const memberships = datacenter() ? [] : Object.keys(MEMBERSHIPS);
        if (kind === "policies") for (const other of ["own", ...memberships, ...Object.keys(KINDS)]) this.#follow(other, signal);
      },
      fail: (error) => {
        // Remove data that the current token may not read.
        this.#set(kind, error.status === 401 || error.status === 403 ? null : this.#data[kind], error);
        if (error.status === 403) this.#follow("own", signal);
      },
    }));
  }

  #set(kind, rows, error) {
    const data = { ...this.#data, [kind]: rows, errors: { ...this.#data.errors, [kind]: error } };
    data.uses = uses(data);
    data.listed = { ...data, tokens: ordinaryTokens(data) };
    // Applies the page's own write before the stream reports it.
    data.changed = (changed, id, row) => {
      const now = this.#data[changed] ?? [], key = KINDS[changed].id, isThere = now.some((each) => each[key] === id);
      this.#set(changed, row && !isThere ? [...now, row] : now.flatMap((each) => (each[key] !== id ? each : row ?? [])), null);
      for (const again of this.#followed.values()) if (typeof again === "function") again();
    };
    this.#data = data;
    this.update();
  }

  show() {
    const [, kind = "", id] = place.value.names, data = this.#data, error = data.errors.policies;
    if (agent.value?.Access === false || error?.status === 401) return isOff();
    if (!data.policies) return [head("Access"), error?.status === 403 ? isDenied(error, data.own) : trouble(error) ?? waiting()];
    if (kind === "hosts" && !datacenter()) return [head("Hosts"), allTabs(kind, data), hostsView(data)];
    if (kind && !LISTED.includes(kind)) return [head("Access"), empty("This address does not exist. ", h("a", { href: to("access") }, "Go to access control"))];
    if (id) return h("access-item", { key: `${kind} ${id}`, class: "view", ".kind": kind, ".id": id, ".data": data });
    return [
      head(kind ? KINDS[kind].title : "Access", { actions: !may("write", "acl") ? readOnly("acl") : kind && kind !== "auth-methods" && button(`New ${KINDS[kind].word} …`, () => edit(kind, data), "primary") }),
      allTabs(kind, data),
      kind ? h("access-list", { key: kind, class: "view", ".kind": kind, ".data": data }) : overview(data),
    ];
  }
}

function allTabs(current, data) {
  const tab = (kind, title) => [[title, h("span", { class: "hint" }, ` ${data.listed[kind]?.length ?? ""}`)], to("access", kind), kind === current];
  const hosts = datacenter() ? [] : [tab("hosts", "Hosts")];
  return tabs("Access", [["Overview", to("access"), !current], ...LISTED.map((kind) => tab(kind, KINDS[kind].title)), ...hosts]);
}

/// The tokens and roles that use a policy or role, and the rules
/// of an auth method. Computed for all objects at the first call.
function uses({ tokens, roles, "binding-rules": rules }) {
  let found = null;
  const walk = () => {
    found = new Map();
    const add = (key, what, row) => {
      if (!found.has(key)) found.set(key, { tokens: [], roles: [], rules: [] });
      found.get(key)[what].push(row);
    };
    for (const row of roles ?? []) for (const { ID } of row.Policies ?? []) add(ID, "roles", row);
    for (const row of tokens ?? []) {
      for (const { ID } of [...(row.Policies ?? []), ...(row.Roles ?? [])]) add(ID, "tokens", row);
      if (row.AuthMethod) add(`method ${row.AuthMethod}`, "tokens", row);
    }
    for (const row of rules ?? []) {
      add(`method ${row.AuthMethod}`, "rules", row);
      const role = row.BindType === "role" && roles?.find(({ Name }) => Name === row.BindName);
      if (role) add(role.ID, "rules", row);
    }
  };
  return (row, kind) => {
    if (!found) walk();
    return found.get(kind === "auth-methods" ? `method ${row.Name}` : row.ID) ?? NOTHING;
  };
}

function overview(data) {
  const idle = (kind) => `${data[kind]?.filter((row) => data.uses(row, kind) === NOTHING).length ?? 0} unused`;
  const said = { tokens: some(data.listed.tokens?.filter((row) => row.ExpirationTime).length ?? 0, "expires", "expire"), policies: idle("policies"), roles: idle("roles"),
    "auth-methods": some(data["binding-rules"]?.length ?? 0, "binding rule") };
  return [
    h("div", { class: "tiles", key: "tiles" }, LISTED.map((kind) => h("a", { class: "tile", key: kind, href: to("access", kind) },
      h("span", null, KINDS[kind].title), h("span", { class: "big" }, data.listed[kind]?.length ?? "–"), h("span", { class: "hint" }, said[kind])))),
    own(data.own, data),
  ];
}

/// The current token, as far as it can be read.
const own = (row, data) => row && panel(token.value ? "Your token" : "Anonymous token (used without a token)",
  facts([["Token", data ? links("tokens", [row]) : called("tokens", row)], ["Accessor", h("code", null, row.AccessorID)], ...grants(row, data),
    ["Expires", moment(row.ExpirationTime)]]));

function isOff() {
  return [head("Access"), panel("Access control is disabled", h("p", null, "This agent accepts all requests from all clients. Tokens are ignored."),
    h("h3", null, "Enable it"), h("p", null, "Add this to the configuration of every agent, restart the agents one by one, and create the first token:"),
    h("pre", null, "acl {\n  enabled        = true\n  default_policy = \"deny\"\n}"), line("lictor acl bootstrap"))];
}

function isDenied(error, row) {
  const isUnknown = error.message === "ACL not found";
  return [
    h("div", { class: "notice warning", role: "status", key: "denied" }, !token.value ? "This view requires a token with acl = \"read\"."
      : isUnknown ? "Unknown token: it does not exist, or was deleted or has expired." : "Your token lacks the permission acl = \"read\".", " Press “Token” above to enter one."),
    own(row, null),
    !token.value && panel("No tokens yet?", h("p", null, "Create the first one, once, at a server:"), line("lictor acl bootstrap")),
  ];
}

customElements.define("view-access", Access);

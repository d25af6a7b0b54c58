// One token, policy, role or auth method: its permissions, its users and its actions. A token's secret is loaded only
// on request, and removed after a minute or when the page changes its location.

import { h, Part } from "../../lib/dom.js";
import { ask, part, token } from "../../lib/api.js";
import { watch } from "../../lib/live.js";
import { to } from "../../lib/route.js";
import { ago, copy, empty, head, line, panel, tell, trouble, waiting } from "../../lib/parts.js";
import { may, permissions, readOnly } from "../../lib/permissions.js";
import { ANONYMOUS, button, called, facts, grants, hint, KINDS, links, MANAGEMENT, some, updates } from "./kinds.js";
import { clone, edit, remove, secretLine } from "./edit.js";
import { paint } from "./rules.js";

const SHOWN_MS = 60000;

export const moment = (text) => (text ? `${new Date(text).toLocaleString()} (${ahead(Date.parse(text))})` : null);

/// The time until or since a moment, in words.
export const ahead = (at, now = Date.now()) => (at > now ? `in ${ago(2 * now - at, now).replace(" ago", "")}` : ago(at, now));

class Item extends Part {
  kind = "";
  id = "";
  #data = {};
  #detail = null;
  #error = null;
  #secret = "";
  #timer = 0;

  set data(data) { this.#data = data; this.update(); }

  start(signal) {
    const forget = () => this.#forget();
    permissions.listen(() => this.update(), signal);
    token.listen(forget, signal);
    addEventListener("pagehide", forget, { signal });
    signal.addEventListener("abort", () => { this.#forget(); this.replaceChildren(); });
    // Lists contain neither rules nor configurations. No ID has a slash, and `name/NAME` is another route.
    if ((this.kind === "policies" || this.kind === "auth-methods") && !this.id.includes("/")) {
      watch(`${KINDS[this.kind].one}/${part(this.id)}`, {
        ...updates(this.kind), signal,
        take: (row) => { this.#detail = row; this.#error = null; this.update(); },
        fail: (error) => { this.#error = error; this.update(); },
      });
    }
  }

  show() {
    const { kind, id } = this, data = this.#data, { title, word, id: key } = KINDS[kind];
    const back = [to("access", kind), title], listed = data[kind]?.find((row) => row[key].toLowerCase() === id.toLowerCase());
    if (!listed) return [head(id, { back }), data[kind] ? empty(`This ${word} does not exist.`) : waiting()];
    const row = kind === "policies" || kind === "auth-methods" ? this.#detail ?? listed : listed;
    const users = data.uses(row, kind);
    return [
      head(called(kind, row), { back, sub: row.Name ? row.Description : this.#isOwn && "This page uses this token.", actions: may("write", "acl") ? this.#actions(row, users) : readOnly("acl") }),
      trouble(this.#error),
      kind === "tokens" ? this.#token(row) : kind === "policies" ? this.#policy(row) : kind === "roles" ? panel("Permissions", facts(grants(row, data))) : this.#method(row),
      kind !== "tokens" && this.#users(users),
      panel("About", facts([["ID", key !== "Name" && [h("code", null, id), copy(id)]], ["Created", moment(row.CreateTime)], ["Last changed", `at index ${row.ModifyIndex}`]])),
    ];
  }

  get #isOwn() { return this.id.toLowerCase() === this.#data.own?.AccessorID?.toLowerCase(); }

  #actions(row, { tokens, roles, rules }) {
    const { kind } = this, data = this.#data;
    const lose = tokens.length + roles.length ? `${some(tokens.length, "token")} and ${some(roles.length, "role")} lose its permissions.` : "It is not in use.";
    const question = {
      tokens: [this.#isOwn && "This page uses this token and will lose access. ", "All requests with this token will be denied."],
      policies: lose, roles: lose,
      "auth-methods": `This also deletes ${some(rules.length, "binding rule")} and ${some(tokens.length, "token")} created by logins.`,
    }[kind];
    return [
      row.AccessorID === ANONYMOUS ? hint("Built in: applies to requests without a token. It cannot be deleted or cloned.")
        : row.ID === MANAGEMENT && hint("Built in: it cannot be deleted."),
      kind !== "auth-methods" && (kind !== "policies" || this.#detail) && button("Change …", () => edit(kind, data, row)),
      kind === "tokens" && row.AccessorID !== ANONYMOUS && !row.AuthMethod && button("Clone …", () => clone(data, row)),
      row.AccessorID !== ANONYMOUS && row.ID !== MANAGEMENT && button("Delete …", () => remove(kind, data, row, question), "danger"),
    ];
  }

  #token(row) {
    return h("div", { class: "grid", key: "token" },
      panel("Permissions", facts([...grants(row, this.#data), ["Scope", row.Local ? "local: this datacenter only" : "global: all datacenters"],
        ["Created by login", row.AuthMethod && links("auth-methods", [{ Name: row.AuthMethod }])], ["Expires", moment(row.ExpirationTime) ?? "never"]])),
      row.AccessorID !== ANONYMOUS && may("write", "acl") && panel("Secret", this.#secret ? secretLine(this.#secret) : hint("Anyone with the secret has the permissions of the token."),
        // One button for both states, so that it keeps the focus.
        h("div", { class: "bar", key: "act" },
          h("button", { type: "button", onClick: () => (this.#secret ? this.#forget() : this.#reveal()) }, this.#secret ? "Hide secret" : "Show secret"),
          this.#secret && h("span", { class: "hint" }, "Hidden again after one minute."))));
  }

  async #reveal() {
    try {
      const { SecretID: secret } = (await ask(`/v1/acl/token/${part(this.id)}`)).body;
      if (!this.isConnected) return;
      if (secret === "<hidden>") { tell("Your token may not read secrets: this requires acl = \"write\".", "critical"); return; }
      this.#secret = secret;
      this.#timer = setTimeout(() => this.#forget(), SHOWN_MS);
      this.update();
    } catch (error) { tell(error.message, "critical"); }
  }

  #forget() {
    clearTimeout(this.#timer);
    this.#secret = "";
    this.update();
  }

  #policy(row) {
    return panel("Rules", row.Rules == null ? !this.#error && waiting() : row.Rules ? h("pre", { tabindex: "0", "aria-label": "Rules" }, paint(row.Rules)) : hint("No rules."),
      row.Datacenters?.length && h("p", null, `Valid in: ${row.Datacenters.join(", ")}.`));
  }

  #method(row) {
    const rules = this.#data.uses(row, this.kind).rules;
    return [
      panel("Configuration", facts([["Type", row.Type], ["Display name", row.DisplayName], ["Scope of its tokens", row.TokenLocality ?? "local"],
        ["Tokens expire", row.MaxTokenTTL ? `after ${row.MaxTokenTTL}` : "never"]]),
        row.Config && h("pre", { tabindex: "0", "aria-label": "Configuration" }, JSON.stringify(row.Config, null, 2))),
      panel("Binding rules", rules.map((rule) => h("div", { class: "check", key: rule.ID },
        facts([["Grants", called("binding-rules", rule)], ["For the name", rule.BindVars?.Name],
          ["Condition", rule.Selector ? h("code", null, rule.Selector) : "none: applies to every login"],
          ["Description", rule.Description], ["ID", h("code", null, rule.ID)]]),
        may("write", "acl") && h("div", null, button("Delete rule …", () => remove("binding-rules", this.#data, rule, "It no longer applies to new logins. Existing tokens are unchanged."))))),
      !rules.length && hint("No binding rules: logins with this method fail."), line(`lictor acl binding-rule create -method=${row.Name} -bind-type=service -bind-name=NAME`)),
    ];
  }

  #users({ tokens, roles, rules }) {
    const { kind } = this, byRole = kind === "policies" ? [...new Set(roles.flatMap((role) => this.#data.uses(role, "roles").tokens))] : [];
    return panel(kind === "auth-methods" ? "Active logins" : "Used by", facts([["Roles", roles.length && links("roles", roles)], ["Tokens", tokens.length && links("tokens", tokens)],
      ["Tokens by role", byRole.length && links("tokens", byRole)],
      ["Logins", kind === "roles" && rules.length && links("auth-methods", [...new Set(rules.map((rule) => rule.AuthMethod))].map((Name) => ({ Name })))]]),
    !tokens.length && !roles.length && hint("None."));
  }
}
customElements.define("access-item", Item);

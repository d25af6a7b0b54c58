// Edits a prepared query as a form or as JSON. Fields without a form control keep
// their values, and the placeholder for a hidden token is never written back.

import { h } from "../../lib/dom.js";
import { ask, part } from "../../lib/api.js";
import { choice, field, form, tell } from "../../lib/parts.js";

/// The placeholder that servers return instead of a token.
const HIDDEN = "<hidden>";

const hasHiddenToken = (query) => query?.Token === HIDDEN;

/// The query as the page shows it. Servers send its token to callers with `acl:write`.
export const withoutSecret = (query) => (query.Token ? { ...query, Token: HIDDEN } : query);

/// A nested object, created if missing.
const within = (object, name) => (object[name] ??= {});
const rows = (list) => (list ?? []).join("\n");
const list = (text) => text.split("\n").map((each) => each.trim()).filter(Boolean);

/// Edits a query, or creates one. Returns its ID, or null if the dialog is dismissed.
export async function edit(query) {
  const { CreateIndex, ModifyIndex, ...given } = structuredClone(withoutSecret(query ?? { Name: "", Service: { Service: "", OnlyPassing: true } }));
  let draft = given, seen = ModifyIndex, face = "form", text = "", problem = null, token = "", isWithout = false;
  const wasHidden = hasHiddenToken(query);

  function turn(to, draw) {
    problem = null;
    try {
      if (to === "json" && face === "form") text = JSON.stringify(draft, null, 2);
      if (to === "form" && face === "json") draft = parse(text);
      face = to;
    } catch (error) { problem = error.message; }
    draw();
  }

  /// The request body, with the token from the form or the JSON text.
  function body() {
    const wanted = face === "json" ? parse(text) : structuredClone(draft);
    if (token) wanted.Token = token.trim();
    else if (isWithout) wanted.Token = "";
    else if (query && hasHiddenToken(wanted)) wanted.Token = query.Token;
    if (hasHiddenToken(wanted)) throw new Error("The token of this query is hidden and cannot be saved again: enter it, or remove it.");
    return wanted;
  }

  async function save() {
    const wanted = body();
    if (!query) {
      delete wanted.ID;
      return (await ask("/v1/query", { method: "POST", body: wanted })).body.ID;
    }
    const path = `/v1/query/${part(query.ID)}`;
    const now = (await ask(path, { orNothing: true })).body?.[0];
    if (!now) throw new Error("This query has been deleted.");
    if (now.ModifyIndex !== seen) {
      seen = now.ModifyIndex;
      throw new Error("Another client has changed this query since you opened it. Save again to overwrite that change, or cancel to see it.");
    }
    await ask(path, { method: "PUT", body: wanted });
    tell("Saved.");
    return query.ID;
  }

  return form(query ? "Edit query" : "New query", (draw) => [
    h("div", { key: "face" }, choice("Format", [["form", "Form"], ["json", "JSON"]], face, (to) => turn(to, draw))),
    problem && h("p", { class: "notice critical", role: "alert", key: "problem" }, problem),
    face === "form" ? h("div", { class: "grid", key: "form" }, fields(draft, draw))
      : h("div", { key: "json" }, field("Definition", h("textarea", { value: text, spellcheck: "false", onInput: (event) => { text = event.target.value; } }))),
    h("div", { class: "grid", key: "token" },
      field("Token", h("input", { type: "password", autocomplete: "off", onInput: (event) => { token = event.target.value; } }),
        wasHidden ? "The current token is hidden. To keep it, enter its secret ID again."
          : query?.Token ? "Empty: the query keeps its current token." : "Secret ID of the token whose permissions the query uses. Empty: those of the client."),
      Boolean(query?.Token) && check("Remove the token", isWithout, (value) => { isWithout = value; })),
  ], save, { action: query ? "Save" : "Create", isWide: true });
}

function parse(text) {
  const value = JSON.parse(text);
  if (typeof value !== "object" || !value || Array.isArray(value)) throw new Error("A query must be an object: { \"Name\": …, \"Service\": { … } }.");
  return value;
}

const check = (label, value, onChange) => h("label", { class: "bar" }, h("input", { type: "checkbox", checked: value, onChange: (event) => onChange(event.target.checked) }), label);

function fields(draft, draw) {
  const service = draft.Service ?? {}, failover = service.Failover ?? {}, template = draft.Template ?? {};
  const input = (value, take, props) => h("input", { type: "text", autocomplete: "off", spellcheck: "false", value: value ?? "", onInput: (event) => take(event.target.value), ...props });
  const lines = (value, take) => h("textarea", { rows: "3", class: "few", spellcheck: "false", value: rows(value), onInput: (event) => take(list(event.target.value)) });
  const isTemplate = Boolean(template.Type);
  return [
    field("Name", input(draft.Name, (value) => { draft.Name = value; }, { autofocus: true }), isTemplate ? "Prefix of the names; empty: all names." : "The name by which clients execute the query."),
    field("Service", input(service.Service, (value) => { within(draft, "Service").Service = value; }, { required: true }), isTemplate && "May contain ${name.full}, ${name.prefix}, ${name.suffix} and ${match(1)}."),
    field("Tags", lines(service.Tags, (value) => { within(draft, "Service").Tags = value; }), "One per line. A leading ! excludes a tag."),
    field("Failover datacenters", lines(failover.Datacenters, (value) => { within(within(draft, "Service"), "Failover").Datacenters = value; }),
      failover.Targets?.length ? "One per line. Failover targets are kept; edit them as JSON." : "One per line, in order of preference."),
    field("Nearest failover datacenters", input(failover.NearestN || "", (value) => { within(within(draft, "Service"), "Failover").NearestN = Number(value); },
      { type: "number", min: "0", step: "1", placeholder: "none" }), "Number of nearest datacenters to try before the listed ones."),
    field("Nearest to", input(service.Near, (value) => { within(draft, "Service").Near = value; }), "_agent, _ip or a node. Sorts the instances by distance."),
    field("DNS TTL", input(draft.DNS?.TTL, (value) => { within(draft, "DNS").TTL = value; }, { placeholder: "10s" })),
    field("Kind", h("select", { value: template.Type ?? "", onChange: (event) => { within(draft, "Template").Type = event.target.value; draw(); } },
      h("option", { value: "" }, "Query with a fixed name"), h("option", { value: "name_prefix_match" }, "Template for names with this prefix"))),
    isTemplate && field("Regular expression", input(template.Regexp, (value) => { within(draft, "Template").Regexp = value; }), "Its groups are available as ${match(N)}."),
    h("div", { key: "checks" }, check("Only instances with all checks passing", Boolean(service.OnlyPassing), (value) => { within(draft, "Service").OnlyPassing = value; }),
      isTemplate && check("Remove empty tags", Boolean(template.RemoveEmptyTags), (value) => { within(draft, "Template").RemoveEmptyTags = value; })),
  ];
}

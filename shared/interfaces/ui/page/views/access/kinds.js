// The kinds of objects in access control: their endpoints, form fields and formatting. None of them contains secrets.

import { h } from "../../lib/dom.js";
import { POLL_MS } from "../../lib/live.js";
import { to } from "../../lib/route.js";
import { pairs } from "../../lib/parts.js";

/// Built-in objects: the policy `global-management` and the anonymous token.
export const MANAGEMENT = "00000000-0000-0000-0000-000000000001", ANONYMOUS = "00000000-0000-0000-0000-000000000002";

export const KINDS = {
  tokens: { title: "Tokens", word: "token", list: "/v1/acl/tokens", one: "/v1/acl/token", id: "AccessorID" },
  policies: { title: "Policies", word: "policy", list: "/v1/acl/policies", one: "/v1/acl/policy", id: "ID" },
  roles: { title: "Roles", word: "role", list: "/v1/acl/roles", one: "/v1/acl/role", id: "ID" },
  "auth-methods": { title: "Auth methods", word: "auth method", list: "/v1/acl/auth-methods", one: "/v1/acl/auth-method", id: "Name" },
  "binding-rules": { title: "Binding rules", word: "binding rule", list: "/v1/acl/binding-rules", one: "/v1/acl/binding-rule", id: "ID" },
};
/// The kinds with a list and URLs.
export const LISTED = ["tokens", "policies", "roles", "auth-methods"];

/// How `watch` learns of changes to a kind. Sidecars have no copy of auth methods and binding rules, so their stream omits them.
export function updates(kind) {
  if (kind === "auth-methods" || kind === "binding-rules") return { pollMs: POLL_MS };
  return { tables: kind === "hosts" ? ["access", "nodes", "checks"] : ["access"] };
}

/// The displayed name of an object.
export const called = (kind, row) => (kind === "binding-rules" ? `${row.BindType} ${row.BindName}` : row.Name || row.Description || `Token ${row.AccessorID.slice(0, 8)}`);

export const hint = (...text) => h("p", { class: "hint" }, text);

export const button = (text, onClick, kind = "") => h("button", { type: "button", class: kind, key: text, onClick }, text);

/// Names and values, without empty ones.
export const facts = (entries) => pairs(entries.filter(([, value]) => value));

export const some = (count, word, words = `${word}s`) => `${count} ${count === 1 ? word : words}`;

const service = (row) => row.ServiceName + (row.Datacenters?.length ? `:${row.Datacenters.join(",")}` : "");
const node = (row) => `${row.NodeName}:${row.Datacenter}`;
const template = (row) => [row.TemplateName, row.TemplateVariables?.Name && `for ${row.TemplateVariables.Name}`,
  row.Datacenters?.length && `in ${row.Datacenters.join(",")}`].filter(Boolean).join(" ");
const templates = (row) => (row.TemplatedPolicies ?? []).map(template);
const lines = (text) => text.split("\n").map((line) => line.trim()).filter(Boolean);
const names = (text) => text.split(/[\s,]+/).filter(Boolean);

/// The permissions of a token or role, as short texts.
export const gives = (row) => [...(row.Policies ?? []).map(({ Name }) => Name), ...(row.Roles ?? []).map(({ Name }) => `role ${Name}`),
  ...(row.ServiceIdentities ?? []).map((each) => `service ${service(each)}`), ...(row.NodeIdentities ?? []).map((each) => `node ${node(each)}`),
  ...templates(row)];

/// Links to policies, roles or tokens, up to `most`.
export const links = (kind, rows, most = 100) => h("span", { class: "tags" },
  rows.slice(0, most).map((row) => h("a", { class: "tag", key: row[KINDS[kind].id], href: to("access", kind, row[KINDS[kind].id]) }, called(kind, row))),
  rows.length > most && h("span", { class: "tag" }, `+${rows.length - most}`));

/// The permissions of a service identity or node identity.
const allowed = (text) => h("small", { class: "hint" }, ` – may register these and read all ${text}`);

/// The permissions as names and values. They are links only if the target can be read.
export function grants(row, data) {
  const linked = (kind, list) => (data ? links(kind, list) : list.map(({ Name }) => Name).join(", "));
  const roles = (row.Roles ?? []).map((link) => data?.roles?.find(({ ID }) => ID === link.ID)).filter((role) => role && gives(role).length);
  const found = [["Policies", row.Policies && linked("policies", row.Policies)], ["Roles", row.Roles && linked("roles", row.Roles)],
    ...roles.map((role) => [`By role ${role.Name}`, gives(role).join(", ")]),
    ["Templated policies", templates(row).join(" · ")],
    ["Services", row.ServiceIdentities && [row.ServiceIdentities.map(service).join(" · "), allowed("services and nodes")]],
    ["Nodes", row.NodeIdentities && [row.NodeIdentities.map(node).join(" · "), allowed("services")]]].filter(([, value]) => value);
  return found.length ? found : [["Permissions", "Only those of the default policy."]];
}

/// The form fields of an object.
export const draft = (row = {}) => ({
  Name: row.Name ?? "", Description: row.Description ?? "", Rules: row.Rules ?? "", Datacenters: (row.Datacenters ?? []).join(", "),
  Policies: new Map(row.Policies?.map(({ ID, Name }) => [ID, Name])), Roles: new Map(row.Roles?.map(({ ID, Name }) => [ID, Name])),
  services: (row.ServiceIdentities ?? []).map(service).join("\n"), nodes: (row.NodeIdentities ?? []).map(node).join("\n"), isLocal: row.Local ?? false, life: "",
  templated: templates(row).join(" · "),
});

/// The fields that servers set or keep by themselves.
const READ_ONLY = new Set(["SecretID", "SecretDigest", "ExpirationTime", "CreateTime", "Hash", "CreateIndex", "ModifyIndex"]);

/// The request body. A write replaces the whole object, so it repeats every field of the existing `row` that the form lacks.
export function body(kind, fields, row) {
  const kept = Object.entries(row ?? {}).filter(([name]) => !READ_ONLY.has(name));
  return { ...Object.fromEntries(kept), ...edited(kind, fields) };
}

/// The part of the request body that the form sets.
function edited(kind, { Name, Description, Rules, Datacenters, Policies, Roles, services, nodes, isLocal, life }) {
  if (kind === "policies") return { Name, Description, Rules, Datacenters: names(Datacenters) };
  const ids = (map) => [...map.keys()].map((ID) => ({ ID }));
  const split = (line) => { const [name, ...rest] = line.split(":"); return [name.trim(), rest.join(":").trim()]; };
  const given = { Description, Policies: ids(Policies), ServiceIdentities: lines(services).map(split).map(([ServiceName, dcs]) => ({ ServiceName, Datacenters: names(dcs) })),
    NodeIdentities: lines(nodes).map(split).map(([NodeName, Datacenter]) => ({ NodeName, Datacenter })) };
  if (kind === "roles") return { Name, ...given };
  return { ...given, Roles: ids(Roles), Local: isLocal, ...(life.trim() && { ExpirationTTL: life.trim() }) };
}

/// The form fields as text, for visual comparison.
export function asText(kind, { Name, Description, Rules, Datacenters, Policies, Roles, services, nodes, templated }) {
  const sorted = (map) => [...map.values()].sort().join(", ");
  const all = kind === "policies" ? [["Name", Name], ["Description", Description], ["Datacenters", Datacenters], ["", `\n${Rules}`]]
    : [["Name", Name], ["Description", Description], ["Policies", sorted(Policies)], ["Roles", sorted(Roles)],
      ["Services", lines(services).join(" ")], ["Nodes", lines(nodes).join(" ")], ["Templated policies", templated]];
  return all.filter(([, value]) => value).map(([name, value]) => (name ? `${name}: ${value}` : value)).join("\n");
}

// @ts-check
// The admitted hosts and the open invitations. Their tokens are listed here, and not among those of people and programs.

import { h } from "../../lib/dom.js";
import { ago, badge, empty, line, matches, panel, search, table, trouble, waiting } from "../../lib/parts.js";
import { look, place, to } from "../../lib/route.js";
import { ahead } from "./item.js";
import { hint } from "./kinds.js";

/**
 * @typedef {{ AccessorID: string, Purpose: string }} HostToken
 * @typedef {{ Node: string, Status: string, Admitted: string, AdmittedFrom: string, Invitation: string, Tokens: HostToken[] }} Host
 * @typedef {{ ID: string, Node: string, Expires: string, Description?: string, Hosts?: string[] }} Invitation
 * @typedef {{ tokens?: { AccessorID: string }[], hosts?: Host[], invitations?: Invitation[], errors: Record<string, Error> }} Data
 */

/** The endpoints. They are not forwarded to other datacenters. */
export const MEMBERSHIPS = { hosts: "/v1/lictor/hosts", invitations: "/v1/lictor/invitations" };

/** @type {Record<string, string>} */
const COLORS = { alive: "passing", failed: "critical" };

/** The tokens that are no invitation, and belong to no host. @param {Data} data */
export function ordinaryTokens({ tokens, hosts, invitations }) {
  const issued = new Set(hosts?.flatMap((host) => host.Tokens.map((token) => token.AccessorID)));
  for (const invitation of invitations ?? []) issued.add(invitation.ID);
  return tokens?.filter((token) => !issued.has(token.AccessorID));
}

/** @param {Data} data */
export function hostsView({ hosts, invitations, errors }) {
  if (!hosts) return trouble(errors.hosts) ?? waiting();
  const open = invitations ?? [];
  const filter = place.value.query.get("filter") ?? "";
  const rows = hosts.filter((host) => matches(filter, [host.Node, host.Status, host.AdmittedFrom, host.Invitation]));
  const columns = ["Host", "Status", "Admitted", "From", "Invitation", "Tokens"];

  return [
    h("div", { class: "bar", key: "bar" }, search(filter, (/** @type {string} */ text) => look({ filter: text }))),
    trouble(errors.hosts),
    rows.length > 0
      ? table("Hosts", columns, rows, (/** @type {Host} */ host) => host.Node, (/** @type {Host} */ host) => hostCells(host, open), "hosts")
      : empty(hosts.length > 0 ? "No matches." : "No host has joined by an invitation."),
    open.length > 0
      && table("Invitations", ["Open invitation", "For", "Hosts", "Expires"], open, (/** @type {Invitation} */ row) => row.ID, invitationCells, "invitations"),
    panel("Add or remove a host", hint("Use the command line."), line("lictor invite"), line("lictor hosts remove NAME")),
  ];
}

/** @param {Host} host @param {Invitation[]} open */
function hostCells(host, open) {
  const invitation = open.find((row) => row.ID === host.Invitation);
  const isInCatalog = host.Status in COLORS;
  return [
    isInCatalog ? h("a", { href: to("nodes", host.Node) }, host.Node) : host.Node,
    badge(COLORS[host.Status] ?? "", host.Status),
    ago(Date.parse(host.Admitted)),
    host.AdmittedFrom || "–",
    invitation ? invitationLink(invitation) : host.Invitation || "–",
    h("span", { class: "tags" }, host.Tokens.map((token) => h("a", { class: "tag", href: to("access", "tokens", token.AccessorID) }, token.Purpose))),
  ];
}

/** @param {Invitation} row */
function invitationCells(row) {
  return [invitationLink(row), row.Node || "any new node", String(row.Hosts?.length ?? "–"), ahead(Date.parse(row.Expires))];
}

/** @param {Invitation} row */
function invitationLink(row) {
  return h("a", { href: to("access", "tokens", row.ID) }, row.Description || row.ID);
}

// @ts-check
// The page of one instance: its addresses, tags, metadata and checks, and its maintenance.

import { AGENTLESS, checkList, checkTexts } from "../../lib/check.js";
import { h } from "../../lib/dom.js";
import { agent, ask, datacenter, isUnaskable, NameError, part } from "../../lib/api.js";
import { maintenanceExample } from "../../lib/examples.js";
import { hintOf, reasonOf } from "../../lib/outage.js";
import { badge, empty, field, form, head, pairs, panel, socket, tags, tell } from "../../lib/parts.js";
import { may, readOnly } from "../../lib/permissions.js";
import { to, withQuery } from "../../lib/route.js";
import { checkState, ORDER } from "../../lib/states.js";
import { hasAgent, removeButton } from "./removal.js";

/** @param {Instance} instance */
export const addressOf = ({ Node: node, Service: service }) => service.SocketPath || socket(service.Address || node.Address, service.Port);

/**
 * All addresses and the locality, as names and values.
 * @param {Instance} instance
 */
function locations(instance) {
  const { Node: node, Service: service } = instance;
  const locality = service.Locality ?? node.Locality;
  return [
    ["Address", addressOf(instance)],
    ...(service.Ports ?? []).map((port) => [`Port: ${port.Name}`, `${port.Port}${port.Default ? " (default)" : ""}`]),
    ...Object.entries(service.TaggedAddresses ?? {}).map(([name, tagged]) => [`Address: ${name}`, socket(tagged.Address, tagged.Port)]),
    ["Locality", [locality?.Region, locality?.Zone].filter(Boolean).join(", ")],
  ];
}

/**
 * The texts by which a search finds an instance.
 * @param {Instance} instance
 */
export const instanceTexts = (instance) => [
  instance.Service.ID,
  instance.Node.Node,
  instance.Node.Address,
  ...locations(instance).map(([, value]) => value),
  ...instance.Service.Tags,
  ...Object.entries(instance.Service.Meta ?? {}).map((pair) => pair.join(":")),
  ...instance.Checks.flatMap(checkTexts),
];

/** @param {string[][]} entries */
const codePairs = (entries) => entries.map(([name, value]) => [name, value && h("code", null, value)]);

/**
 * @param {Instance & { key: string, state: State }} instance
 * @param {import("./drains.js").Drains} drains
 * @param {import("./health.js").HealthHistory} history
 */
export function instancePage(instance, drains, history) {
  const { Node: node, Service: service } = instance;
  const name = service.Service;
  const metadata = Object.entries(service.Meta ?? {}).map(([key, value]) => [key, value || '""']);
  const checks = instance.Checks.toSorted((one, other) => ORDER[checkState(one)] - ORDER[checkState(other)]);
  const mayWrite = may("write", "service", name);
  const hasMaintenance = !isUnaskable(service.ID);
  const isLocal = !datacenter() && node.Node === agent.value?.NodeName;
  const timeline = h("a", { class: "button", href: withQuery(to("timeline"), { service: name, node: node.Node }) }, "Timeline");

  return [
    head(service.ID, {
      back: [to("services", name), name],
      sub: [badge(instance.state), " ", reasonOf(hintOf(node.Node, service.ID)), " on ", h("a", { href: to("nodes", node.Node) }, node.Node)],
      actions: [
        readOnly("service", name), timeline, drains.button(instance, ""),
        mayWrite && hasMaintenance && isLocal && maintenanceButton(instance), removeButton(instance),
      ],
    }),
    drains.listFor(instance),
    h("div", { class: "grid", key: "about" },
      panel("About", pairs([
        ...codePairs(locations(instance)),
        ["Weights", `${service.Weights.Passing} passing, ${service.Weights.Warning} warning`],
        ["Last changed", `at index ${service.ModifyIndex}`],
      ])),
      service.Tags.length + metadata.length > 0 && panel("Tags and metadata", tags(service.Tags, Infinity), pairs(codePairs(metadata)))),
    panel("Checks",
      history.isAvailable && [history.bar(instance), history.legend()],
      checks.length === 0 && empty("No checks: the instance counts as passing."),
      checkList(node, checks, name)),
    mayWrite && hasMaintenance && !isLocal && maintenanceCommand(instance),
    mayWrite && !hasMaintenance && h("p", { class: "hint" }, new NameError(service.ID, "Use a drain instead of maintenance.").message),
  ];
}

/** @param {Instance} instance */
const isInMaintenance = (instance) => instance.Checks.some((check) => check.CheckID === `_service_maintenance:${instance.Service.ID}`);

/** @param {Instance} instance */
function maintenanceCommand(instance) {
  const isAgentless = instance.Node.Node === AGENTLESS;
  if (!isAgentless && !hasAgent(instance.Checks)) return null;
  const where = isAgentless ? "at an agent with agentless.registrations" : "on its host";
  return h("p", { class: "hint" }, `For maintenance, run ${where}: `, maintenanceExample(isInMaintenance(instance), instance.Service.ID));
}

/** @param {Instance} instance */
function maintenanceButton(instance) {
  const id = instance.Service.ID;
  if (!isInMaintenance(instance)) return h("button", { type: "button", onClick: () => startMaintenance(id) }, "Maintenance …");
  const onClick = () => setMaintenance(id, false, "").catch((error) => tell(error.message, "critical"));
  return h("button", { type: "button", onClick }, "End maintenance");
}

/** @param {string} id */
function startMaintenance(id) {
  let reason = "";
  /** @param {FieldEvent} event */
  const onInput = (event) => { reason = event.target.value; };
  const fields = () => [
    h("p", null, `${id} will count as drained, and be excluded from lookups of healthy instances, until maintenance ends.`),
    field("Reason", h("input", { type: "text", autofocus: true, onInput })),
  ];
  form("Maintenance", fields, () => setMaintenance(id, true, reason), { action: "Start maintenance" });
}

/** @type {(id: string, enable: boolean, reason: string) => Promise<void>} */
async function setMaintenance(id, enable, reason) {
  await ask(`/v1/agent/service/maintenance/${part(id)}`, { method: "PUT", query: { enable: String(enable), reason } });
  tell(`Maintenance of ${id} has ${enable ? "started" : "ended"}.`);
}

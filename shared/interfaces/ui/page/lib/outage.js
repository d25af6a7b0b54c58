// What the agent knows beyond its catalog during an outage of the servers: which servers are missing, and the hints of gossip.
// It is requested only while the stream of changes reports an outage, and never for another datacenter.

import { h } from "./dom.js";
import { Cell, freshness } from "./api.js";
import { POLL_MS, watch } from "./live.js";
import { fromJson, serviceState, STATES } from "./states.js";

/// `{ servers, hints, byService, services, vacantRoles, totals }`, or null without an outage. `totals` is missing at an agent with a partial copy.
export const outage = new Cell(null);

const key = (node, id = "") => `${node}\n${id}`;

/// The hint (`{ State, Reason }`) about a node, or about one of its instances.
export const hintOf = (node, id = "") => outage.value?.hints.get(key(node, id));

/// The hints about the instances of a service.
export const hintsOf = (service) => outage.value?.byService.get(service) ?? [];

/// The reasons of hints, for a row or a heading. Null if there is no hint.
export function reasonOf(...hints) {
  const reasons = new Set(hints.filter(Boolean).map((hint) => hint.Reason));
  return reasons.size > 0 ? h("small", { class: "hint" }, [...reasons].join(", ")) : null;
}

/// The tally of the instances in the summary of a service, with the hints.
export function currentInstances(summary) {
  return fromJson(outage.value?.services.get(summary.Name) ?? summary.InstanceStates);
}

/// The vacant roles in the summary of a service, with the hints.
export function currentVacancies({ Name: name, VacantRoles: roles }) {
  return (outage.value?.services.has(name) ? outage.value.vacantRoles.get(name) : roles) ?? [];
}

/// The state of a service by its summary, with the hints.
export const currentState = (summary) => serviceState(currentInstances(summary), currentVacancies(summary));

/// The options of a filter for nodes or instances. `wanted` is its value.
export const stateOptions = (wanted) => (outage.value || wanted === "doubted" ? STATES.toSpliced(2, 0, ["doubted", "Doubted"]) : STATES);

function indexed({ Servers: servers, Hints: hints, Services: services, VacantRoles: vacantRoles, Totals: totals }) {
  return {
    servers,
    hints: new Map(hints.map((hint) => [key(hint.Node, hint.ServiceID), hint])),
    byService: Map.groupBy(hints, (hint) => hint.Service),
    services: new Map(Object.entries(services)),
    vacantRoles: new Map(Object.entries(vacantRoles ?? {})),
    totals: totals && Object.fromEntries(Object.entries(totals).map(([name, counts]) => [name, fromJson(counts)])),
  };
}

let polling = null;

function follow() {
  if (freshness.value.isOutage === Boolean(polling)) return;
  polling?.abort();
  polling = null;
  outage.value = null;
  if (!freshness.value.isOutage) return;

  polling = new AbortController();
  let shown = "null";
  const take = (body) => {
    const text = JSON.stringify(body);
    if (text === shown) return;
    shown = text;
    outage.value = body && indexed(body);
  };
  watch("/v1/lictor/outage", { pollMs: POLL_MS, signal: polling.signal, take, fail: () => take(null) });
}

freshness.listen(follow);
follow();

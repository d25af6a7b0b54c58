// @ts-check
// The states of checks, instances, nodes and services, as in `lictor status`. No view classifies by itself.
// `tests/page/production/states.py` has the cases on which this file and `json/health.rs` of lictor-http must agree.

/** The order of lists. Only a service can be `down` or `degraded`, and it is never `critical`. */
export const ORDER = { down: 0, degraded: 1, critical: 1, doubted: 2, drained: 3, warning: 4, passing: 5 };

/** @param {string[]} names */
const options = (names) => [["", "All"], ...names.map((name) => [name.toLowerCase(), name])];
/** The options of the filters by state. */
export const STATES = options(["Critical", "Drained", "Warning", "Passing"]);
export const SERVICE_STATES = options(["Down", "Degraded", "Drained", "Warning", "Passing"]);

/** @type {State[]} */
const PRECEDENCE = ["drained", "critical", "warning"];

/** @type {(check: Check) => State} */
export const checkState = (check) => (check.Type === "maintenance" ? "drained" : check.Status);

/**
 * The state of an instance or a node with these checks.
 * @type {(checks: Check[] | null) => State}
 */
export const state = (checks) => PRECEDENCE.find((each) => checks?.some((check) => checkState(check) === each)) ?? "passing";

/**
 * The state of a node with these checks and instances. It is drained if all its instances are, unless it has failed.
 * @param {Check[]} checks
 * @param {{ ID: string, Service: string }[]} instances
 * @returns {State}
 */
export function hostState(checks, instances) {
  const own = state(checks.filter((check) => !check.ServiceID));
  const drained = new Set(checks.filter((check) => checkState(check) === "drained").map((check) => check.ServiceID));
  const drainable = instances.filter((instance) => instance.Service !== "consul");
  return own !== "critical" && drainable.length > 0 && drainable.every((instance) => drained.has(instance.ID)) ? "drained" : own;
}

/** @type {(states: State[]) => Tally} */
export function tally(states) {
  /** @type {Tally} */
  const numbers = {};
  for (const each of states) numbers[each] = (numbers[each] ?? 0) + 1;
  return numbers;
}

/** @type {(counts: StateCounts) => Tally} */
export const fromJson = (counts) => Object.fromEntries(Object.entries(counts).map(([name, number]) => [name.toLowerCase(), number]));

/** @param {CheckCounts} row */
export const checksOf = (row) => fromJson(row.CheckStates);

/**
 * The state of a service with these instances. A doubted one counts as failing.
 * @param {Tally} instances
 * @param {string[]} vacantRoles The tags of checks that no healthy instance has.
 */
export function serviceState({ passing, warning, critical, doubted }, vacantRoles) {
  if (vacantRoles.length > 0) return "down";
  const isFailing = critical || doubted;
  if (!passing && !warning) return isFailing ? "down" : "drained";
  if (isFailing) return "degraded";
  return warning ? "warning" : "passing";
}

/**
 * The worst status of the checks that a summary counts, without drains.
 * @param {CheckCounts} row
 */
export function worst(row) {
  const { critical, warning } = checksOf(row);
  if (critical) return "critical";
  return warning ? "warning" : "passing";
}

/** @param {Record<string, StateCounts>} overview */
export function totals(overview) {
  return {
    Services: fromJson(overview.ServiceStates),
    Instances: fromJson(overview.InstanceStates),
    Nodes: fromJson(overview.NodeStates),
    Checks: fromJson(overview.CheckStates),
  };
}

// @ts-check
// The states of instances, nodes and services, derived from their checks.

import { badge } from "./parts.js";

/** The most severe state is first. Only a service can be `down`. */
export const ORDER = { down: 0, critical: 1, warning: 2, passing: 3 };
/** The options of a filter by state. */
export const STATES = [["", "All"], ["critical", "Critical"], ["warning", "Warning"], ["passing", "Passing"]];

/**
 * The worst status of these checks.
 * @param {Check[] | null} checks
 * @returns {Status}
 */
export function state(checks) {
  if (checks?.some((check) => check.Status === "critical")) return "critical";
  return checks?.some((check) => check.Status === "warning") ? "warning" : "passing";
}

/**
 * The worst status of the checks that a summary counts.
 * @param {CheckCounts} row
 * @returns {Status}
 */
export function worst(row) {
  if (row.ChecksCritical) return "critical";
  return row.ChecksWarning ? "warning" : "passing";
}

/**
 * A service is down if all its instances are critical.
 * @param {ServiceSummary} row
 */
export const serviceState = (row) => (row.Instances?.Critical === row.InstanceCount ? "down" : worst(row));

/** @param {ServiceSummary} row */
export function serviceBadge(row) {
  const status = serviceState(row);
  if (!row.Instances || status === "down" || status === "passing") return badge(status);
  return badge(status, `${row.Instances.Critical || row.Instances.Warning} of ${row.InstanceCount} ${status}`);
}

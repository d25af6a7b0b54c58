// @ts-check
// What the token may do, so that views offer only that. A view asks while it renders, and renders again when
// `permissions` changes. The agent still authorizes every request.

import { h } from "./dom.js";
import { agent, ask, Cell, token } from "./api.js";
import { tokenProblem } from "./login.js";

/** The agent's limit for one request. */
const MAX_QUESTIONS = 64;
/** An older answer is requested again at its next use, because rules change. In ms. */
const MAX_AGE_MS = 10000;

/**
 * @typedef {"" | "any" | "all"} Below Empty: exactly this name. Otherwise any or all of the names with this prefix.
 * @typedef {{ question: Record<string, string>, below: Below, askedAt: number, isAllowed?: boolean }} Entry
 */

/** Changes whenever an answer does. */
export const permissions = new Cell(0);

/** @type {Map<string, Entry>} */
const entries = new Map();
/** @type {Entry[]} */
const queue = [];

function forget() {
  entries.clear();
  permissions.value += 1;
}

for (const cell of [token, tokenProblem]) cell.listen(forget);
addEventListener("lictor-datacenter", forget);
agent.listen(() => { permissions.value += 1; });

function sendQueue() {
  for (const group of Map.groupBy(queue.splice(0), (entry) => entry.below).values()) {
    while (group.length > 0) send(group.splice(0, MAX_QUESTIONS));
  }
}

/** @param {Entry[]} batch */
async function send(batch) {
  const request = { method: "POST", query: { below: batch[0].below }, body: batch.map((entry) => entry.question) };
  const answer = await ask("/v1/internal/acl/authorize", request).catch(() => null);
  for (const [at, entry] of batch.entries()) {
    // Without an answer, a write is offered, and its own request reports a refusal. A list does not count as complete.
    const isAllowed = answer?.body[at].Allow ?? entry.isAllowed ?? entry.question.Access === "write";
    if (isAllowed === entry.isAllowed) continue;
    entry.isAllowed = isAllowed;
    permissions.value += 1;
  }
}

/**
 * Whether the token has this permission in the selected datacenter. `undefined`: not known yet.
 * @param {"read" | "write"} access
 * @param {"acl" | "key" | "node" | "query" | "service" | "session"} resource
 * @param {string} name
 * @param {Below} below
 * @returns {boolean | undefined}
 */
export function may(access, resource, name = "", below = "") {
  if (agent.value === undefined) return undefined;
  if (agent.value?.Access === false) return true;
  if (tokenProblem.value === "unknown") return false;

  const key = [access, resource, below, name].join(" ");
  const entry = entries.get(key) ?? { question: { Resource: resource, Access: access, Segment: name }, below, askedAt: -Infinity };
  const isDue = performance.now() - entry.askedAt > MAX_AGE_MS;
  if (isDue && !(document.hidden && entries.has(key))) {
    entry.askedAt = performance.now();
    entries.set(key, entry);
    if (queue.push(entry) === 1) queueMicrotask(sendQueue);
  }
  return entry.isAllowed;
}

/** Whether the token may read all services and nodes. `undefined`: not known yet. */
export const readsCatalog = () => may("read", "service", "", "all") && may("read", "node", "", "all");

/**
 * Stands in the place of the actions if the token may not write.
 * @type {(resource: Parameters<typeof may>[1], name?: string, below?: Below) => object | false}
 */
export const readOnly = (resource, name, below) => may("write", resource, name, below) === false
  && h("span", { class: "badge", key: "read-only" }, `Read-only: no ${resource}:write`);

// Requests to the history (`/v1/lictor/history/`), and the fields that all its entries have: time and author.

import { h } from "./dom.js";
import { ask, NameError, token } from "./api.js";
import { sleep } from "./live.js";
import { ago, trouble } from "./parts.js";

export const HISTORY = "/v1/lictor/history";
/// Pause before a failed request is repeated, and the same if the servers have refused it or keep no history, in ms.
const FAILED_MS = 5000;
const REFUSED_MS = 30000;
/// A pause lasts at least this many times as long as the request before it, because a request may scan the whole history.
const PAUSE_FACTOR = 3;

/// The authors that are not clients, by `Cause`.
const CAUSES = {
  __proto__: null,
  agent: "an agent",
  leader: "the leader",
  gossip: "gossip",
  "reconnect-timeout": "the reconnect timeout",
  replication: "replication",
};

/// Whether an error means that the servers keep no history.
export const isUnavailable = (error) => error?.status === 409;

/// The message for a failed request.
export function historyTrouble(error) {
  if (!isUnavailable(error)) return trouble(error);
  return h("p", { class: "hint" }, `${error.message}.`);
}

/// Requests a response of the history. `Flags` are strings in it, because JSON parsing rounds 64-bit numbers.
export async function askHistory(path, options) {
  const { body } = await ask(`${HISTORY}/${path}`, { ...options, asText: true });
  return JSON.parse(body.replace(/"Flags":\s*(\d+)/g, '"Flags":"$1"'));
}

/// Runs `load` now, after a change of the token, and every `pollMs` if that is set, until `signal` is aborted. Runs do
/// not overlap, are at least `pauseMs` apart, and wait while the tab is hidden. An error goes to `fail`, and the run is
/// repeated unless it is a `NameError`. Returns a function that requests another run.
export function reloading({ load, fail, pauseMs, pollMs, signal }) {
  let isDue = false;
  let isRunning = false;
  let timer = 0;
  const run = async () => {
    if (isRunning) return;
    isRunning = true;
    while (isDue && !signal.aborted && !document.hidden) {
      isDue = false;
      clearTimeout(timer);
      const began = performance.now();
      let nextMs = pollMs;
      try {
        await load();
      } catch (error) {
        if (signal.aborted) return;
        nextMs = error.status >= 400 && error.status < 500 ? REFUSED_MS : FAILED_MS;
        if (error instanceof NameError) nextMs = 0;
        fail(error);
      }
      if (nextMs) timer = setTimeout(again, nextMs);
      await sleep(Math.max(pauseMs, PAUSE_FACTOR * (performance.now() - began)), signal);
    }
    isRunning = false;
  };
  const again = () => {
    isDue = true;
    run();
  };
  signal.addEventListener("abort", () => clearTimeout(timer));
  document.addEventListener("visibilitychange", run, { signal });
  token.listen(again, signal);
  again();
  return again;
}

/// A time (RFC 3339) in the user's format and time zone.
export const localTime = (time) => new Date(time).toLocaleString();

/// The age of an entry in words, with the exact time as a tooltip.
export const age = (time) => h("time", { class: "hint when", datetime: time, title: localTime(time) }, ago(Date.parse(time)));

/// The author of a change as a phrase. Empty if it is a client that the token may not see.
export function authorText({ Cause: cause, AccessorID: accessor, Description: description, Node: node, Address: address }) {
  const tokenName = description ? `“${description}”` : accessor;
  const who = tokenName ? `the token ${tokenName}` : CAUSES[cause];
  const words = [cause === "kv-restore" && "restored", who && `by ${who}`, address && `from ${address}`, node && `through ${node}`];
  return words.filter(Boolean).join(" ");
}

/// A sentence about the beginning of the history.
export const beginning = ({ Index: index, Time: time }) => `The history is complete since ${localTime(time)} (index ${index}).`;

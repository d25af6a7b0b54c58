// Keeps displayed data at most one second old while the tab is visible. A hidden tab sends no requests.
//
// Each tab has one stream (`/v1/internal/ui/changes`) that reports changed tables and the leader, and components reload
// data from changed tables. Blocking queries cover data that the stream does not (keys, sessions, other datacenters),
// and polling every `POLL_MS` covers the rest. At most one request of each kind is in flight. Failed requests are
// retried with increasing pauses, and immediately when the agent responds again.

import { ask, datacenter, freshness, leader, learn, nameError, part, Refusal, send, token } from "./api.js";

/// Polling interval for data without blocking queries, in ms.
export const POLL_MS = 900;
/// Maximum number of changes in the feed.
const REMEMBERED = 200;
/// Minimum pause between two responses about the same data, in ms.
/// It is longer for slow responses, and for other datacenters.
const BREATH_MS = 150, FAR_BREATH_MS = 400;
/// Maximum wait of a blocking query, and its timeout in ms.
const WAIT = "60s", WAIT_LIMIT_MS = 75000;
/// Pause after a refusal (403), in ms. A retry makes sense only after someone has changed the permissions.
const REFUSED_MS = 30000;
/// Longest pause between two retries of a failed request, and of the stream, in ms.
const FAILED_MS = 8000, LOST_MS = 2000;
/// The stream sends a line every second. After this much silence the connection is considered lost, in ms.
const SILENCE_MS = 3000;

/// Called with each line of the stream: `Touched` (tables), `Nodes`, `Services` (names), `Changes` (for the feed).
const listeners = new Set();
/// Recent changes, the latest first: `{ at, Kind, Node, Service, ServiceID, Check, Was, Is }`. An agent that copies only
/// a part of the catalog (`isPartial`) reports none.
export const feed = { items: [], isPartial: false, listeners: new Set() };

let running = null;
/// The indexes at the start of the stream.
let opened = null;

function follow() {
  running?.abort();
  running = null;
  if (document.hidden) return;
  running = new AbortController();
  if (datacenter()) lookAfter(running.signal);
  else keep(running.signal);
}

/// Reads the stream and reconnects after errors.
async function keep(signal) {
  let isAgain = false;
  for (let pauseMs = 250, mostMs = LOST_MS; !signal.aborted; pauseMs = Math.min(pauseMs * 2, mostMs)) {
    mostMs = LOST_MS;
    const silence = new AbortController();
    let timer = 0;
    const heard = () => { clearTimeout(timer); timer = setTimeout(() => silence.abort(), SILENCE_MS); };
    try {
      heard();
      const headers = token.value ? { "X-Consul-Token": token.value } : {};
      const answer = await send("/v1/internal/ui/changes", { headers, signal: AbortSignal.any([signal, silence.signal]) });
      if (!answer.ok) throw new Refusal(answer.status, await answer.text());
      await lines(answer.body, (line) => {
        heard();
        pauseMs = 125;
        learn({ isReachable: true, isAnswering: true, isTold: true, knowsLeader: line.KnownLeader, ageMs: line.LastContact, isOutage: Boolean(line.Outage) });
        leader.value = line.Leader;
        if (feed.isPartial !== Boolean(line.Partial)) {
          feed.isPartial = !feed.isPartial;
          for (const listener of feed.listeners) listener();
        }
        // Changes before the stream began are unknown: reload everything after a
        // reconnect, and otherwise data older than the stream's initial indexes.
        if (line.Indexes) tell({ Touched: isAgain ? ["all"] : [], Indexes: opened = line.Indexes });
        else if (line.Touched) tell(line);
        isAgain = true;
      });
    } catch (error) {
      if (signal.aborted) return;
      // If the stream is refused, reload everything periodically.
      const isRefused = error instanceof Refusal;
      learn(isRefused ? { isReachable: true, isTold: false } : { isReachable: false });
      if (isRefused) { mostMs = FAILED_MS; tell({ Touched: ["all"] }); }
      isAgain = true;
    } finally { clearTimeout(timer); }
    await sleep(pauseMs, signal);
  }
}

async function lines(body, take) {
  const reader = body.pipeThrough(new TextDecoderStream()).getReader();
  let rest = "";
  for (;;) {
    const { value, done } = await reader.read();
    if (done) return;
    const parts = (rest + value).split("\n");
    rest = parts.pop();
    for (const line of parts) if (line) take(JSON.parse(line));
  }
}

/// Polls the leader of another datacenter, which also shows
/// whether it responds. The stream covers only the agent's own.
async function lookAfter(signal) {
  let knownAt = performance.now(), isLost = false;
  learn({ isTold: true });
  while (!signal.aborted) {
    const began = performance.now();
    try {
      const { body } = await ask("/v1/status/leader", { signal, limitMs: SILENCE_MS });
      if (body) knownAt = performance.now();
      learn({ isAnswering: true, knowsLeader: Boolean(body), ...(!body ? { ageMs: performance.now() - knownAt } : !freshness.value.knowsLeader && { ageMs: 0 }) });
      leader.value = body;
      if (isLost) tell({ Touched: ["all"] });
      isLost = false;
    } catch (error) {
      if (signal.aborted) return;
      if (!(error instanceof Refusal)) throw error;
      if (error.status >= 500) learn({ isAnswering: false });
      leader.value = undefined;
      isLost = true;
    }
    await sleep(rest(began), signal);
  }
}

/// The time until the next request. Slow responses increase it.
function rest(began, everyMs = POLL_MS) {
  const tookMs = performance.now() - began;
  return Math.max(everyMs - tookMs, Math.min(tookMs, FAILED_MS));
}

function tell(line) {
  if (line.Changes?.length) {
    const at = Date.now();
    feed.items = [...line.Changes.map((change) => ({ ...change, at })).reverse(), ...feed.items].slice(0, REMEMBERED);
    for (const listener of feed.listeners) listener();
  }
  for (const listener of listeners) listener(line);
}

document.addEventListener("visibilitychange", follow);
token.listen(() => {
  if (!token.value) feed.items = [];
  follow();
});
addEventListener("lictor-datacenter", () => {
  feed.items = [];
  leader.value = undefined;
  learn({ isAnswering: true, knowsLeader: true, ageMs: 0, isOutage: false });
  follow();
});
follow();

/// The pause between two requests of a kind. It grows with each failure until `end` is called.
class Pause {
  #failures = 0;
  #over = new AbortController();

  /// Waits for `ms` if `isDone`, else longer after each failure.
  async wait(isDone, ms, signal) {
    this.#over = new AbortController();
    if (isDone) this.#failures = 0;
    await sleep(isDone ? ms : Math.max(ms, Math.min(POLL_MS * 2 ** this.#failures++, FAILED_MS)), AbortSignal.any([signal, this.#over.signal]));
  }

  end() { this.#over.abort(); }
  get hasFailed() { return this.#failures > 0; }
}

/// Keeps a response current until `signal` is aborted. Calls `take(body, answer)` for each response (`body` is null
/// after a 404) and `fail(error)` for each error, and awaits a promise that `take` returns. `tables` are the stream's
/// tables that the data depends on (`nodes services checks queries access`). Without them it uses blocking queries, or
/// polls every `pollMs` if that is set or the endpoint does not block. Returns a function that reloads immediately.
/** @param {string} path @param {WatchOptions} options */
export function watch(path, { query = {}, tables, node, service, pollMs, signal, take, fail }) {
  const refused = nameError(path);
  if (refused) {
    fail?.(refused);
    return () => {};
  }

  const question = { path, query, take, fail, isShown: false, isRefused: false };
  if (!tables || datacenter()) return hold(question, pollMs, signal);
  const pause = new Pause(), isOlder = (index, indexes) => index > 0 && tables.some((table) => indexes?.[table] > index);
  let isAsking = false, isDue = false, index = 0;
  const again = async () => {
    isDue = true;
    if (pause.hasFailed) pause.end();
    if (isAsking) return;
    isAsking = true;
    while (isDue && !signal.aborted && !document.hidden) {
      isDue = false;
      const began = performance.now(), openedBefore = opened;
      const answer = await once(question, {}, signal);
      if (answer) index = answer.index;
      const isDone = Boolean(answer) || question.isRefused;
      if (!isDone || (opened !== openedBefore && isOlder(index, opened))) isDue = true;
      await pause.wait(isDone, Math.max(BREATH_MS, 3 * (performance.now() - began)), signal);
    }
    isAsking = false;
  };
  const heard = (line) => {
    const isAll = line.Touched.includes("all") || isOlder(index, line.Indexes);
    if (isAll || (node && line.Nodes?.includes(node)) || (service && line.Services?.includes(service))
      || (!node && !service && line.Touched.some((table) => tables.includes(table)))) again();
  };
  listeners.add(heard);
  signal.addEventListener("abort", () => listeners.delete(heard));
  document.addEventListener("visibilitychange", again, { signal });
  token.listen(again, signal);
  again();
  return again;
}

/// Sends one request, blocking if `waiting` contains an index. Keeps
/// displayed data if the page's header already reports the failure.
async function once(question, waiting, signal) {
  const { path, query, take, fail } = question;
  try {
    const answer = await ask(path, { query: { ...query, ...waiting }, signal, orNothing: true, ...(waiting.index && { limitMs: WAIT_LIMIT_MS }) });
    question.isShown = true;
    if (!waiting.index || answer.index !== waiting.index) await take(answer.body, answer);
    return answer;
  } catch (error) {
    question.isRefused = error.status === 403;
    const isSaid = error.status === 0 || (datacenter() && error.status >= 500);
    if (!signal.aborted && !(isSaid && question.isShown)) fail?.(error);
    return null;
  }
}

/// Repeats blocking queries, or polls.
function hold(question, pollMs, signal) {
  const pause = new Pause();
  let running = null, index = 0;
  const restart = () => running?.abort();
  token.listen(() => { index = 0; restart(); }, signal);
  document.addEventListener("visibilitychange", restart, { signal });
  const heard = (line) => { if (pause.hasFailed && line.Touched.includes("all")) pause.end(); };
  listeners.add(heard);
  signal.addEventListener("abort", () => listeners.delete(heard));
  const round = async () => {
    running = new AbortController();
    const own = running.signal, either = AbortSignal.any([signal, own]), before = pollMs ? 0 : index, began = performance.now();
    const answer = await once(question, before ? { index: before, wait: WAIT } : {}, either);
    if (own.aborted) return;
    // An endpoint without an index, or one that returns immediately without a change, does not block.
    const isWaitedFor = !pollMs && answer?.index && (answer.index !== before || performance.now() - began > POLL_MS);
    // After a failure, or if the index has decreased, the next query returns the current state immediately.
    index = answer && answer.index >= before ? answer.index : 0;
    await pause.wait(Boolean(answer), isWaitedFor ? (datacenter() ? FAR_BREATH_MS : BREATH_MS) : question.isRefused && !answer ? REFUSED_MS : rest(began, pollMs), either);
  };
  (async () => {
    while (!signal.aborted) await (document.hidden ? shown(signal) : round());
  })();
  return () => pause.end();
}

/// Waits until the tab is visible.
function shown(signal) {
  const over = new AbortController();
  return new Promise((resolve) => {
    document.addEventListener("visibilitychange", resolve, { signal: over.signal });
    signal.addEventListener("abort", resolve, { signal: over.signal });
  }).finally(() => over.abort());
}

/// Waits for `ms`, or until the signal is aborted.
export function sleep(ms, signal) {
  return new Promise((resolve) => {
    if (signal?.aborted) { resolve(); return; }
    const end = () => { clearTimeout(timer); signal?.removeEventListener("abort", end); resolve(); };
    const timer = setTimeout(end, ms);
    signal?.addEventListener("abort", end);
  });
}

export { part };

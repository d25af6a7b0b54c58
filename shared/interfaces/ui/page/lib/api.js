// HTTP requests to the agent that served this page. The token is
// stored in `sessionStorage` only, so it is gone when the tab closes.

const TOKEN = "lictor-token";
/// Timeout for a response, without the requested wait time, in ms.
const LIMIT_MS = 30000;
/// The status of a `Refusal` for any redirect. Browsers hide the real one, and the target.
const REDIRECTED = 300;

/// An error response from the agent, or a failed request.
export class Refusal extends Error {
  constructor(status, text) {
    super(text || `The agent returned status ${status}.`);
    this.status = status;
  }
}

/// Input that the page itself rejects.
export class InputError extends Error {}

/// A name that cannot be a part of a URL's path. No request was sent, and a retry cannot succeed.
export class NameError extends InputError {
  constructor(name, remedy = "Use a name without them.") {
    super(`The page cannot request “${name}”: a URL loses extra slashes and the segments “.” and “..”. ${remedy}`);
  }
}

/// An observable `value`.
export class Cell extends EventTarget {
  #value;
  constructor(value) { super(); this.#value = value; }
  get value() { return this.#value; }
  set value(value) {
    if (value === this.#value) return;
    this.#value = value;
    this.dispatchEvent(new Event("change"));
  }
  /// Calls `listener` at each change until `signal` is aborted.
  listen(listener, signal) { this.addEventListener("change", listener, { signal }); }
}

/// The token sent with each request. Empty: none.
export const token = new Cell(sessionStorage.getItem(TOKEN) ?? "");
token.listen(() => token.value ? sessionStorage.setItem(TOKEN, token.value) : sessionStorage.removeItem(TOKEN));

/// How current the data is: whether this agent responds, whether the selected datacenter responds, whether changes are
/// streamed, whether a leader is known, the age of the data, and whether this agent reports an outage (`outage.js`).
export const freshness = new Cell({ isReachable: true, isAnswering: true, isTold: true, knowsLeader: true, ageMs: 0, isOutage: false });

/// Updates the given fields and notifies listeners if one has changed.
export function learn(news) {
  const before = freshness.value;
  if (Object.entries(news).some(([name, value]) => before[name] !== value)) freshness.value = { ...before, ...news };
}

/// The address of the leader in the selected datacenter. Empty: there is no leader. `undefined`: not known yet.
export const leader = new Cell(undefined);

/// The agent's own settings: `NodeName Datacenter Server Version Access Mesh`.
/// `undefined`: not loaded yet. `null`: the agent refuses to return them.
export const agent = new Cell(undefined);

/// The names of the datacenters that this agent knows.
export const datacenters = new Cell([]);

/// The selected datacenter. Empty: the agent's own.
export const datacenter = () => new URLSearchParams(location.search).get("dc") ?? "";

/// Escapes a path segment.
export const part = encodeURIComponent;

/// Whether a path that ends with this name would lead elsewhere. Escaping does not help: browsers resolve escaped dots,
/// and reverse proxies and the agent decode slashes before they normalize a path.
export const isUnaskable = (name) => /\/\/|\/\.\.?(\/|$)/.test(`/${name}`);

/// The error for the first name in an escaped path that would be normalized, or null.
export function nameError(path) {
  const names = path.split("/").slice(1).map(decodeURIComponent);
  const found = names.find((name, at) => isUnaskable(at < names.length - 1 ? `${name}/` : name));
  return found === undefined ? null : new NameError(found);
}

/// The page's only `fetch`. It follows no redirect, which would take the token and the body to another route.
export async function send(url, options) {
  const answer = await fetch(url, { ...options, cache: "no-store", redirect: "manual" });
  if (answer.type !== "opaqueredirect") return answer;
  throw new Refusal(REDIRECTED, "The response is a redirect, which the page does not follow. If a proxy requires a new login, reload the page.");
}

/// Sends a request. `query` is an object; `body` is sent as JSON unless it is a string or a Blob. Returns
/// `{ body, index, status, headers, tookMs }`. Status 404 is an error unless `orNothing` is set; `body` is then null.
/// Escape each name in `path` with `part`. One that would change the route is a `NameError`.
/** @param {string} path @param {RequestOptions} options */
export async function ask(path, { method = "GET", query = {}, body, signal, orNothing = false, asText = false, limitMs = LIMIT_MS, secret = token.value } = {}) {
  const refused = nameError(path);
  if (refused) throw refused;

  const url = new URL(path, location.origin);
  for (const [name, value] of Object.entries({ dc: datacenter(), ...query })) {
    if (value !== "" && value != null && value !== false) url.searchParams.set(name, value === true ? "" : value);
  }
  const headers = secret ? { "X-Consul-Token": secret } : {};
  // Behind a reverse proxy, the agent may have no other way to tell a write of this page from one of another site.
  if (method !== "GET") headers["X-Lictor-Page"] = "1";
  // Writes have no timeout: after aborting one, its outcome would be unknown.
  const until = method === "GET" ? AbortSignal.timeout(limitMs) : null, began = performance.now();
  let answer, text;
  try {
    answer = await send(url, { method, headers, signal: AbortSignal.any([signal, until].filter(Boolean)), body: body === undefined || typeof body === "string" || body instanceof Blob ? body : JSON.stringify(body) });
    note(answer.headers);
    text = await answer.text();
  } catch (error) {
    if (signal?.aborted || error instanceof Refusal) throw error;
    // Requests for another datacenter are forwarded by the agent. A
    // timeout may mean that only that datacenter does not respond.
    learn(until?.aborted && url.searchParams.has("dc") ? { isAnswering: false } : { isReachable: false });
    throw new Refusal(0, "The agent does not respond.");
  }
  const { status } = answer, index = Number(answer.headers.get("X-Consul-Index") ?? 0), tookMs = performance.now() - began;
  if (status === 404 && orNothing) return { body: null, index, status, headers: answer.headers, tookMs };
  if (!answer.ok) throw new Refusal(status, text.trim());
  return { body: asText ? text : text === "" ? null : JSON.parse(text), index, status, headers: answer.headers, tookMs };
}

function note(headers) {
  const knows = headers.get("X-Consul-KnownLeader");
  learn({ isReachable: true, ...(knows !== null && { knowsLeader: knows === "true", ageMs: Number(headers.get("X-Consul-LastContact") ?? 0) }) });
}

// Requests to the usage data (`/v1/lictor/usage/`), and the parts that all its views share.

import { h } from "./dom.js";
import { ask } from "./api.js";
import { isUnavailable, localTime, reloading } from "./history.js";
import { empty, some, trouble, waiting } from "./parts.js";
import { to, withQuery } from "./route.js";

/// Agents report every 2 to 40 s. These are the polling interval and the minimum pause after a request, in ms.
const POLL_MS = 10000;
const PAUSE_MS = 200;

const INTERFACES = { __proto__: null, dns: "DNS", http: "HTTP", grpc: "gRPC", xds: "xDS", wan: "other datacenter" };

/// The name of the interface through which a lookup arrived.
export const interfaceName = (name) => INTERFACES[name] ?? name;

/// Formats lookups per second, in the smallest unit of time that has at least one.
export function rate(perSecond) {
  if (!perSecond) return "–";
  const [seconds, unit] = perSecond >= 1 ? [1, "s"] : perSecond * 60 >= 1 ? [60, "min"] : [3600, "h"];
  const count = perSecond * seconds;
  return count < 1 ? "< 1/h" : `${count.toLocaleString("en", { maximumFractionDigits: count < 10 ? 1 : 0 })}/${unit}`;
}

/// The URL of the map with a service at its centre.
export const mapOf = (service) => withQuery(to("map"), { service });

/// One response of the usage data, polled while the tab is visible. Calls `update` after each response.
export class Usage {
  /// Null until the first response, and after a refusal.
  body = null;
  #error = null;

  constructor(path, query, signal, update, pollMs = POLL_MS) {
    const load = async () => {
      this.body = (await ask(`/v1/lictor/usage/${path}`, { query, signal })).body;
      this.#error = null;
      update();
    };
    const fail = (error) => {
      if (error.status >= 400 && error.status < 500) this.body = null;
      this.#error = error;
      update();
    };
    reloading({ load, fail, pauseMs: PAUSE_MS, pollMs, signal });
  }

  /// Describes `content(body)` with the coverage of the data, or the reason why there is no data.
  show(content, { showsPeriod = true } = {}) {
    const error = this.#error;
    if (error?.status === 403) return empty("This view requires a token with operator:read. To use another token, press “Token” above.");
    if (isUnavailable(error)) return empty(error.message);
    if (!this.body) return trouble(error) ?? waiting();
    return [trouble(error), showsPeriod && coverage(this.body.Coverage), silentAgents(this.body.Coverage), content(this.body)];
  }
}

function silentAgents({ Agents: agents, Reporting: reporting, Silent: names }) {
  const count = agents - reporting;
  return count > 0 && h("p", { class: "notice warning", key: "silent" },
    `The lookups of ${some(count, "agent")} are missing: ${names.join(", ")}${count > names.length ? ", …" : "."}`);
}

function coverage({ Agents: agents, Reporting: reporting, Since: since, ProxiesOfAll: proxies }) {
  return h("p", { class: "hint", key: "coverage" }, `Lookups since ${localTime(since)}, reported by ${reporting} of ${some(agents, "agent")}.`,
    proxies > 0 && ` A proxy on ${some(proxies, "host")} follows all services, and may send traffic to any of them.`);
}

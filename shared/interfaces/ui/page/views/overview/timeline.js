// The latest events of the servers' timeline, for the list of recent changes.

import { h } from "../../lib/dom.js";
import { datacenter } from "../../lib/api.js";
import { age, authorText, HISTORY } from "../../lib/history.js";
import { sleep, watch } from "../../lib/live.js";
import { badge } from "../../lib/parts.js";
import { to } from "../../lib/route.js";

/// The requested events. The period limits the servers' scan for a token that may see few of them.
const QUERY = { limit: 100, since: "24h" };
/// Additional pause after a response, in ms: each repeats all events. `watch` pauses longer for another datacenter.
const PAUSE_MS = 250;
/// The kinds of access control, whose `Detail` has former rules or grants.
export const ACCESS_KINDS = new Set(["token", "policy", "role", "auth-method", "binding-rule"]);

/// Calls `take` with the events, the newest first, after each change, and with null if the timeline is unavailable.
export function followTimeline(signal, take) {
  watch(`${HISTORY}/events`, {
    query: QUERY,
    signal,
    take: (page) => {
      take(page && withKeys(page.Entries));
      return sleep(datacenter() ? 0 : PAUSE_MS, signal);
    },
    fail: () => take(null),
  });
}

/// Gives each event a unique key. The events of one command have the same index.
export function withKeys(events) {
  let first = 0;
  return events.map((event, at) => {
    if (event.Index !== events[first].Index) first = at;
    return { ...event, key: `${event.Index}.${at - first}` };
  });
}

/// The summary, in which the name of the service or the node at its start is a link.
export function linkedSummary({ Summary: summary, Service: service, Node: node, Kind: kind }) {
  const [view, name, lead] = service ? ["services", service, ""] : ["nodes", node, kind === "leader" ? "" : "node "];
  if (!name || !summary.startsWith(lead + name)) return summary;
  return [lead, h("a", { href: to(view, name) }, name), summary.slice(lead.length + name.length)];
}

/// The line below the summary. Registrations and recoveries have none, which keeps the list short.
function explanation(event) {
  if (ACCESS_KINDS.has(event.Kind)) return authorText(event.Author);
  const isRoutine = event.Is ? event.Is === "passing" : event.Action === "added";
  return isRoutine ? "" : event.Detail.trim().split("\n", 1)[0];
}

/// The new status of a check, or else what has happened.
export function eventBadge(event) {
  if (event.Kind === "maintenance") return event.Is ? badge("drained") : h("span", { class: "badge" }, "ended");
  return event.Is ? badge(event.Is) : h("span", { class: "badge" }, event.Action);
}

/// An event as an item of the list. `isFresh`: it has occurred while the view was open.
export function eventItem(event, isFresh) {
  const more = explanation(event);
  return h("li", { key: event.key, class: isFresh ? "fresh" : "" },
    h("p", { title: authorText(event.Author) }, eventBadge(event), " ", linkedSummary(event)),
    age(event.Time),
    more && h("p", { class: "hint one-line", title: more }, more));
}

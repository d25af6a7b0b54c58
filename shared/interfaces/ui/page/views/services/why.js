// A notice on the view of a service if its name has no DNS answer, or an instance is left out for a reason that the
// view does not show.

import { h } from "../../lib/dom.js";
import { ask, datacenter, part } from "../../lib/api.js";
import { reloading } from "../../lib/history.js";
import { some } from "../../lib/parts.js";
import { to } from "../../lib/route.js";

/// The polling interval and the minimum pause after a request, in ms.
const POLL_MS = 30000;
const PAUSE_MS = 1000;
/// The kinds of reasons that the instances and their checks already show.
const SHOWN = new Set(["check", "warning", "node", "maintenance", "drain", "weight"]);

/// Whether the name of a service is valid in DNS.
export const isDnsName = (name) => /^\w([\w-]{0,61}\w)?$/.test(name);

const isNew = (reason) => !SHOWN.has(reason.Kind);
const sentence = (text) => text && `${text[0].toUpperCase()}${text.slice(1)}${text.endsWith(".") ? "" : "."} `;

/// The instances that are left out for a reason that is not shown: one line for each kind of reason.
function leftOut(instances) {
  const reasons = instances.filter((each) => !each.Served).flatMap(({ ID: id, Reasons: all }) => all.filter(isNew).map((reason) => ({ ...reason, id })));
  return [...Map.groupBy(reasons, (reason) => reason.Kind).values()].map(([first, ...more]) => (
    { ...first, Summary: `Left out: ${first.id}${more.length > 0 ? ` and ${some(more.length, "other instance")}` : ""}. ${sentence(first.Summary).trim()}` }));
}

/// The explanation of a service's DNS answer by the agent that serves the page. Calls `update` after each response.
export class Why {
  #answer = null;

  constructor(service, signal, update) {
    const load = async () => {
      const { body } = await ask(`/v1/lictor/why/${part(service)}`, { signal });
      const findings = body.Findings.filter(isNew);
      const ofInstances = leftOut(body.Instances).filter((reason) => !findings.some((each) => each.Kind === reason.Kind));
      this.#answer = { ...body, reasons: [...findings, ...ofInstances] };
      update();
    };
    const fail = () => {
      this.#answer = null;
      update();
    };
    /// Requests the explanation again. An agent explains only the names of its own datacenter.
    this.reload = isDnsName(service) && !datacenter() ? reloading({ load, fail, pauseMs: PAUSE_MS, pollMs: POLL_MS, signal }) : () => {};
  }

  notice() {
    const answer = this.#answer;
    if (!answer || (answer.HasAnswer && answer.reasons.length === 0)) return null;
    return h("div", { class: "notice warning why", key: "why" },
      h("strong", null, answer.HasAnswer ? `The DNS answer for ${answer.Name} at ${answer.Agent}` : `${answer.Name} has no DNS answer at ${answer.Agent} (${answer.Code}).`),
      answer.reasons.map((reason) => h("p", null, sentence(reason.Summary), sentence(reason.Remedy))),
      answer.Similar.length > 0 && h("p", { class: "bar" }, "Similar names:", answer.Similar.map((name) => h("a", { href: to("services", name) }, name))));
  }
}

// The checks of a node, used by the views of services and nodes.

import { h, Part } from "./dom.js";
import { watch } from "./live.js";
import { aging, badge, since } from "./parts.js";
import { checkState } from "./states.js";

/// The node of the services that belong to the cluster.
export const AGENTLESS = "_agentless";
const RUNNERS_POLL_MS = 3000;

/// The texts by which a search finds a check.
export const checkTexts = (check) => [check.CheckID, check.Name, check.ServiceName, check.Notes, check.Output];

/// Who runs a check of a node without an agent.
function runners({ Runners: names, Problem: problem, Remedy: remedy }) {
  if (problem) return h("p", null, h("strong", null, "Not run: "), `${problem}. ${remedy}.`);
  return names.length > 0 && h("p", { class: "hint" }, `Run by ${names.join(" and ")}`);
}

/// Checks with their output.
class CheckList extends Part {
  /// Selects the checks whose runners are shown; null if the node runs its own.
  scope = null;
  #checks = [];
  #runners = new Map();

  set checks(checks) { this.#checks = checks; this.update(); }

  start(signal) {
    aging(() => this.update(), signal);
    const take = (rows) => { this.#runners = new Map(rows?.map((row) => [row.CheckID, row])); this.update(); };
    if (this.scope) watch("/v1/lictor/agentless/checks", { query: this.scope, pollMs: RUNNERS_POLL_MS, signal, take, fail: () => take([]) });
  }

  show() {
    return this.#checks.map((check) => h("div", { class: "check", key: check.CheckID },
      h("div", { class: "bar" }, badge(checkState(check)), h("strong", null, check.Name || check.CheckID), h("code", { class: "hint" }, check.CheckID),
        check.Type && h("span", { class: "tag" }, check.Type), check.Since ? since(check.Since) : h("span", { class: "hint" }, `changed at index ${check.ModifyIndex}`)),
      check.Tagging && h("p", { class: "hint" },
        `Decides about the tag “${check.Tagging.Tag}”, and not about the health. Its result is ${check.Tagging.Result ?? "unknown"}.`),
      this.#runners.has(check.CheckID) && runners(this.#runners.get(check.CheckID)),
      check.Notes && h("p", { class: "hint" }, check.Notes), check.Output && h("pre", { tabindex: "0", "aria-label": "Output" }, check.Output)));
  }
}

customElements.define("check-list", CheckList);

/// Checks of a node. `service` is the name of the service that all of them concern, if there is one.
export function checkList(node, checks, service = "") {
  const isExternal = node.Node === AGENTLESS || node.Meta?.["external-node"] === "true";
  return h("check-list", { key: `checks ${isExternal}`, ".scope": isExternal ? { node: node.Node, service } : null, ".checks": checks });
}

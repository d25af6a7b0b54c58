// The vacant roles of a service: the tags that its checks can give, and that no healthy instance has. The agent finds them,
// because the token may not read all instances.

import { h } from "../../lib/dom.js";
import { ask } from "../../lib/api.js";
import { reloading } from "../../lib/history.js";
import { currentVacancies } from "../../lib/outage.js";

/// The polling interval and the minimum pause after a request, in ms.
const POLL_MS = 30000;
const PAUSE_MS = 500;

/// Vacant roles in words.
export const vacancyText = (roles) => `no healthy instance has the role ${roles.map((role) => `“${role}”`).join(" or ")}`;

/// Calls `update` after each response.
export class Roles {
  /// The service's name as an instance with a role spells it; null without one.
  #name = null;
  #summary = null;
  #reload;

  constructor(signal, update) {
    const load = async () => {
      // The request scans all instances, so a service without roles sends none.
      const query = this.#name && { filter: `Service.Service == ${JSON.stringify(this.#name)}` };
      this.#summary = query && (await ask("/v1/internal/ui/services", { query, signal })).body?.[0];
      update();
    };
    // The list of instances reports a failed request.
    const fail = () => {};
    this.#reload = reloading({ load, fail, pauseMs: PAUSE_MS, pollMs: POLL_MS, signal });
  }

  /// Takes the current instances of the service.
  follow(rows) {
    const name = rows.find((row) => row.Checks.some((check) => check.Tagging))?.Service.Service ?? null;
    if (!name && !this.#name) return;
    this.#name = name;
    this.#reload();
  }

  get vacant() {
    return this.#summary ? currentVacancies(this.#summary) : [];
  }

  notice() {
    const roles = this.vacant;
    return roles.length > 0 && h("p", { class: "notice critical roles", key: "roles" }, h("strong", null, "Down: "), `${vacancyText(roles)}.`);
  }
}

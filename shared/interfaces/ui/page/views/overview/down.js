// @ts-check
// Names the services that are down. The overview shows this only while there are some, because it needs the list of all.

import { h, Part } from "../../lib/dom.js";
import { watch } from "../../lib/live.js";
import { currentState, outage } from "../../lib/outage.js";
import { to, withQuery } from "../../lib/route.js";

/** The number of names that are shown. */
const SHOWN = 6;

class Down extends Part {
  /** @type {ServiceSummary[]} */
  #services = [];

  /** @param {AbortSignal} signal */
  start(signal) {
    /** @param {ServiceSummary[] | null} services */
    const take = (services) => {
      this.#services = services ?? [];
      this.update();
    };
    // The totals above report a failed request.
    watch("/v1/internal/ui/services", { query: { instances: true }, tables: ["services", "checks", "nodes"], signal, take, fail: () => take(null) });
    outage.listen(() => this.update(), signal);
  }

  show() {
    const down = this.#services.filter((service) => currentState(service) === "down");
    const links = down.slice(0, SHOWN).map((service, at) => [at > 0 && ", ", h("a", { href: to("services", service.Name) }, service.Name)]);
    const more = down.length > SHOWN && [" and ", h("a", { href: withQuery(to("services"), { state: "down" }) }, `${down.length - SHOWN} more`)];
    return down.length > 0 && h("p", { class: "notice critical down" }, h("strong", null, "Down: "), links, more);
  }
}

customElements.define("overview-down", Down);

// The drains of a service, or of all: their list, and the buttons that start and end one.

import { h } from "../../lib/dom.js";
import { ask, part } from "../../lib/api.js";
import { age, authorText, localTime, reloading } from "../../lib/history.js";
import { confirm, field, form, isSameName, panel, some, tell } from "../../lib/parts.js";
import { may } from "../../lib/permissions.js";
import { to, toInstance } from "../../lib/route.js";

/// Polling finds the changes that affect no instance. These are its interval and the minimum pause after a request, in ms.
const POLL_MS = 30000;
const PAUSE_MS = 200;
/// The status of a refusal that `force` overrides.
const CONFLICT = 409;

/// The instances that a drain selects, in words.
const scope = ({ Node: node, ID: id }) => `${id || "all instances"} on ${node || "any node"}`;

/// Whether the selectors of `wide` include those of `narrow`. An empty selector matches everything.
const includes = (wide, narrow) => ["Service", "Node", "ID"].every((name) => !wide[name] || isSameName(wide[name], narrow[name]));

const selectorOf = (row) => ({ Service: row.Service.Service, Node: row.Node.Node, ID: row.Service.ID });
const path = (service) => `/v1/lictor/drains/${part(service)}`;

/// The drains of one service, or of all if its name is empty. Calls `update` after each response.
export class Drains {
  /// Null until the first response, and if the cluster has no drains or the token may not read them.
  #all = null;
  #service;
  error = null;

  constructor(service, signal, update, pollMs = POLL_MS) {
    this.#service = service;
    const load = async () => {
      this.#all = (await ask(path(service), { signal })).body;
      this.error = null;
      update();
    };
    const fail = (error) => {
      this.error = error;
      if (error.status >= 400 && error.status < 500) this.#all = null;
      update();
    };
    /// Requests the list again.
    this.reload = reloading({ load, fail, pauseMs: PAUSE_MS, pollMs, signal });
  }

  /** @returns {Drain[] | null} */
  get all() {
    return this.#all;
  }

  /// The button of an instance. It ends the instance's own drain, or else a wider one that keeps it out of traffic.
  button(row, style = "quiet") {
    if (!this.#all || !may("write", "service", this.#service)) return null;
    const instance = selectorOf(row);
    const covering = this.#all.filter((drain) => includes(drain, instance));
    const drain = covering.find((each) => each.Node && each.ID) ?? covering.find((each) => each.Weight === null);
    const [text, label, onClick] = drain ? ["End drain", "End drain of", () => this.#end(drain)] : ["Drain …", "Drain", () => this.#start(instance)];
    return h("button", { type: "button", class: style, "aria-label": `${label} ${scope(instance)}`, onClick }, text);
  }

  /// The button that ends all drains that name a node, as `lictor undrain -node` does.
  hostButton(node) {
    const services = [...new Set(this.#all?.filter((drain) => isSameName(drain.Node, node)).map((drain) => drain.Service))];
    const isAllowed = services.length > 0 && services.every((service) => may("write", "service", service));
    return isAllowed && h("button", { type: "button", onClick: () => this.#endOn(node, services) }, "End all drains …");
  }

  /// The list of the drains that select an instance, if there are any.
  listFor(row) {
    return this.list(this.#all?.filter((drain) => includes(drain, selectorOf(row))));
  }

  /// The list of the drains, if there are any.
  list(drains = this.all, title = "Drains") {
    return drains?.length > 0 && panel(title, h("ul", { class: "lines drains" }, drains.map((drain) => h("li", { key: `${drain.Service} ${scope(drain)}` },
      !this.#service && h("strong", { class: "service" }, h("a", { href: to("services", drain.Service) }, drain.Service)),
      h("span", null, drain.Node && drain.ID ? h("a", { href: toInstance(drain.Service, drain.Node, drain.ID) }, scope(drain)) : scope(drain), `: ${drain.Weight === null ? "out of traffic" : `weight ${drain.Weight}`} until `,
        h("time", { datetime: drain.Until }, localTime(drain.Until)), (!drain.Node || !drain.ID || drain.InstanceCount === 0) && ` (${some(drain.InstanceCount, "instance")})`),
      may("write", "service", drain.Service) && h("button", { type: "button", class: "quiet", "aria-label": `End drain: ${scope(drain)}`, onClick: () => this.#end(drain) }, "End drain"),
      h("span", { class: "hint" }, `“${drain.Reason}”, started `, age(drain.Since), drain.Author && ` ${authorText(drain.Author)}`)))));
  }

  #start(instance) {
    const query = { node: instance.Node, id: instance.ID, reason: "", for: "30m", weight: "", force: false };
    const input = (name, props) => h("input", { type: "text", value: query[name], onInput: (event) => { query[name] = event.target.value; }, ...props });
    let wasRefused = false;
    const fields = () => [
      h("p", null, `${scope(instance)} will be left out of DNS answers, proxies and lookups of healthy instances. It keeps running.`),
      field("Reason", input("reason", { required: true, autofocus: true })),
      field("Duration", input("for", { required: true }), "The drain then ends by itself. Examples: 90s, 30m, 12h."),
      field("Weight", input("weight", { type: "number", min: "1", max: "65535" }), "Optional. The instance then stays in traffic, with this weight."),
      wasRefused && h("label", { class: "tick", key: "force" }, h("input", { type: "checkbox", onChange: (event) => { query.force = event.target.checked; } }), "Force the drain"),
    ];
    const send = async () => {
      try {
        await ask(path(instance.Service), { method: "PUT", query });
      } catch (error) {
        wasRefused ||= error.status === CONFLICT;
        throw error;
      }
      tell(`The drain of ${scope(instance)} has started.`);
      this.reload();
    };
    form("Drain an instance", fields, send, { action: "Drain" });
  }

  async #endOn(node, services) {
    const text = `This ends the drains and weights that name ${node}, for ${some(services.length, "service")}.`;
    if (!await confirm("End all drains of this node?", text, "End drains")) return;
    await this.#delete(services, { node }, `The drains of ${node} have ended.`);
  }

  async #end(drain) {
    if (!drain.Node || !drain.ID) {
      const others = this.#all.filter((each) => each !== drain && includes(drain, each)).length;
      const text = `This drain selects ${scope(drain)}, now ${some(drain.InstanceCount, "instance")}.${others > 0 ? ` Ending it also ends ${some(others, "narrower drain")}.` : ""}`;
      if (!await confirm("End this drain?", text, "End drain")) return;
    }
    await this.#delete([drain.Service], { node: drain.Node, id: drain.ID }, `The drain of ${scope(drain)} has ended.`);
  }

  async #delete(services, selectors, success) {
    try {
      for (const service of services) await ask(path(service), { method: "DELETE", query: selectors });
      tell(success);
    } catch (error) {
      tell(error.message, "critical");
    }
    this.reload();
  }
}

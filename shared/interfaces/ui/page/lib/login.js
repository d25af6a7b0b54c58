// @ts-check
// The token of this tab: whether the agent accepts it, the notice that asks for one, and the dialog that verifies it.

import { h } from "./dom.js";
import { agent, ask, Cell, datacenter, InputError, Refusal, token } from "./api.js";
import { field, form } from "./parts.js";

/** Any valid token may read this, and the agent answers it without a leader. */
const AGENT = "/v1/internal/ui/agent";

/** Why the agent refuses this tab: the token is `missing` or `unknown`. Null: it does not. */
export const tokenProblem = new Cell(null);

/** @param {unknown} error */
const isForbidden = (error) => error instanceof Refusal && error.status === 403;

/** Loads the agent's settings, which also tests the token. */
export async function loadAgent() {
  const secret = token.value;
  try {
    const { body } = await ask(AGENT, { query: { dc: "" } });
    if (secret !== token.value) return;
    agent.value = body;
    tokenProblem.value = null;
  } catch (error) {
    const isRefused = isForbidden(error) && !(await isKnownInSelectedDatacenter(secret));
    if (secret !== token.value) return;
    const problem = secret ? "unknown" : "missing";
    agent.value = null;
    tokenProblem.value = isRefused ? problem : null;
  }
}

/**
 * A local token of another datacenter is unknown to this agent.
 * @param {string} secret
 */
async function isKnownInSelectedDatacenter(secret) {
  if (!secret || !datacenter()) return false;
  return ask("/v1/acl/token/self", { secret }).then(() => true, () => false);
}

/** @param {string} secret */
async function verify(secret) {
  if (/[^ -~]/.test(secret)) throw new InputError("This text has characters that no secret ID has. Copy the secret again.");
  try {
    const { body } = await ask(AGENT, { query: { dc: "" }, secret });
    if (!body.Access && !datacenter()) throw new InputError("Access control is disabled at this agent, so it needs no token.");
  } catch (error) {
    if (!isForbidden(error)) throw error;
    if (await isKnownInSelectedDatacenter(secret)) return;
    throw new InputError("The agent does not know this token. Enter its secret ID, not its accessor ID, and check that it has not expired.");
  }
}

function askToken() {
  let secret = "";
  /** @param {FieldEvent} event */
  const onInput = (event) => { secret = event.target.value.trim(); };
  const hint = token.value ? "Leave this empty to remove the token." : "After lictor init, the first token is CONSUL_HTTP_TOKEN in admin.env.";
  const fields = () => [
    h("p", null, "The token is sent with each request to this agent, and stored for this tab only."),
    field("Secret ID", h("input", { type: "password", autocomplete: "off", autofocus: true, onInput }), hint),
  ];
  const use = async () => {
    if (secret) await verify(secret);
    token.value = secret;
  };
  form("Token", fields, use, { action: token.value ? "Change" : "Use" });
}

export function tokenButton() {
  /** @type {(text: string, style: string) => object} */
  const button = (text, style) => h("button", { type: "button", class: style, onClick: askToken }, text);
  if (tokenProblem.value === "unknown") return button("Token ✕", "danger");
  return token.value ? button("Token ✓", "has-token") : button("Token", "");
}

/** The notice above every view while the agent refuses this tab. */
export function tokenNotice() {
  const [title, text] = tokenProblem.value === "missing"
    ? ["This cluster requires a token.", "Without one, lists and totals omit everything that the anonymous token may not read."]
    : ["Your token is no longer valid.", "It has expired or was deleted."];
  return h("div", { class: "notice warning login", role: "status", key: "login" },
    h("p", null, h("strong", null, title), " ", text),
    h("button", { type: "button", class: "primary", onClick: askToken }, "Enter a token …"));
}

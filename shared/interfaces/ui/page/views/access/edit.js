// Creates, changes and deletes objects. All writes of access control go through this module. The API has no
// compare-and-set for these objects, so the current state is read again right before a write. If it has changed since
// the form was opened, nothing is written and both versions are shown.

import { h, Part } from "../../lib/dom.js";
import { ask, datacenter, part, Refusal } from "../../lib/api.js";
import { go, place, to } from "../../lib/route.js";
import { confirm, dialog, field, form, matches, tell } from "../../lib/parts.js";
import { asText, body, button, called, draft as drafted, hint, KINDS, MANAGEMENT } from "./kinds.js";
import { spot } from "./rules.js";

/// Maximum number of entries that a selection list shows.
const MOST = 200;

/// Selects entries from a list. `.all` are the rows, `.chosen` is a map of names by ID, which it modifies.
class Picker extends Part {
  legend = "";
  chosen = new Map();
  #all = [];
  #text = "";

  set all(rows) { this.#all = [...rows].sort((a, b) => a.Name.localeCompare(b.Name)); this.update(); }

  show() {
    const known = new Set(this.#all.map(({ ID }) => ID));
    const gone = [...this.chosen].filter(([ID]) => !known.has(ID)).map(([ID, Name]) => ({ ID, Name, Description: "Deleted." }));
    const rows = [...gone, ...this.#all].filter((row) => matches(this.#text, [row.Name, row.Description]));
    return h("fieldset", { class: "picker" },
      h("legend", null, this.legend, h("span", { class: "hint", role: "status" }, this.chosen.size ? `: ${[...this.chosen.values()].join(", ")}` : ": none")),
      this.#all.length > 6 && h("input", { type: "search", "aria-label": `Search ${this.legend.toLowerCase()}`, placeholder: "Search", autocomplete: "off",
        onInput: (event) => { this.#text = event.target.value; this.update(); }, onKeydown: (event) => { if (event.key === "Enter") event.preventDefault(); } }),
      h("div", { class: "options" }, rows.slice(0, MOST).map((row) => h("label", { key: row.ID },
        h("input", { type: "checkbox", checked: this.chosen.has(row.ID), onChange: (event) => this.#choose(row, event.target.checked) }),
        h("span", null, h("span", null, row.Name), h("small", { class: "hint" }, row.Description)))),
      !rows.length && h("span", { class: "hint" }, this.#all.length ? "No matches." : "None.")),
      rows.length > MOST && h("small", { class: "hint" }, `${rows.length - MOST} more; use the search.`));
  }

  #choose({ ID, Name }, isChosen) {
    if (isChosen) this.chosen.set(ID, Name);
    else this.chosen.delete(ID);
    this.update();
  }
}
customElements.define("access-picker", Picker);

function fields(kind, draft, row, data, problem) {
  const bound = (name) => ({ value: draft[name], onInput: (event) => { draft[name] = event.target.value; } });
  const text = (name, label, more, hint) => field(label, h("input", { type: "text", autocomplete: "off", ...bound(name), ...more }), hint);
  const many = (name, label, hint) => field(label, h("textarea", { class: "few", rows: 2, spellcheck: "false", ...bound(name) }), hint);
  const pick = (name, from) => h("access-picker", { key: name, ".legend": name, ".chosen": draft[name], ".all": data[from] ?? [] });
  if (kind === "policies") {
    return [
      h("div", { class: "tiles" }, text("Name", "Name", { autofocus: true, required: true }), text("Description", "Description"),
        row?.ID !== MANAGEMENT && text("Datacenters", "Datacenters", { placeholder: "all, or dc1, dc2" })),
      row?.ID === MANAGEMENT ? hint("The rules of this policy are built in.")
        : h("rules-editor", { ".text": draft.Rules, ".problem": problem, ".onText": (rules) => { draft.Rules = rules; } }),
    ];
  }
  return [
    h("div", { class: "tiles" }, kind === "roles" && text("Name", "Name", { autofocus: true, required: true }), text("Description", "Description", { autofocus: kind === "tokens" })),
    h("div", { class: "grid" }, pick("Policies", "policies"), kind === "tokens" && pick("Roles", "roles")),
    h("div", { class: "grid" }, many("services", "Service identities", "One per line: web, or web:dc1,dc2. Allows registering the service, and reading all services and nodes."),
      many("nodes", "Node identities", "One per line: host-1:dc1. Allows registering the node, and reading all services.")),
    draft.templated && hint(`It keeps its templated policies: ${draft.templated}. Change them with lictor acl ${KINDS[kind].word} update.`),
    kind === "tokens" && !row && h("div", { class: "grid" }, text("life", "Expires after", { placeholder: "never" }, "A duration such as 8h or 720h."),
      h("label", { class: "tick" }, h("input", { type: "checkbox", checked: draft.isLocal, onChange: (event) => { draft.isLocal = event.target.checked; } }),
        "Valid in this datacenter only")),
  ];
}

/// The current state of an object, or null if it was deleted.
/// Tokens are read from their list, which contains no secrets.
async function again(kind, id, query) {
  const { list, one, id: key } = KINDS[kind];
  try {
    const { body } = await ask(kind === "tokens" ? list : `${one}/${part(id)}`, { query: { ...query, consistent: true }, orNothing: true });
    return kind === "tokens" ? body.find((row) => row[key] === id) : body;
  } catch (error) {
    if (error.message === "ACL not found") return null;
    throw error;
  }
}

/// Opens a form and writes the object. Creates a new one without `row`. `data` is the view's data.
export async function edit(kind, data, row = null) {
  const { one, word, id: key } = KINDS[kind];
  // The form may stay open while the page changes its location. It writes to the datacenter in which it was opened.
  const id = row?.[key], query = { dc: datacenter() }, draft = drafted(row ?? {});
  let seen = row, theirs = null, problem = null;
  const conflict = (draw) => theirs && [
    h("div", { class: "grid", key: "conflict" }, [["Current version", drafted(theirs)], ["Your version", draft]].map(([title, each]) =>
      h("section", { class: "field", key: title }, h("h3", null, title), h("pre", { tabindex: "0", "aria-label": title }, asText(kind, each))))),
    h("div", { key: "take" }, button("Use current version", () => { Object.assign(draft, drafted(theirs)); theirs = null; draw(); })),
  ];
  const answer = await form(row ? `Change the ${word} ${called(kind, row)}` : `New ${word}`,
    (draw) => h("div", { class: "dialog-fields", onInput: guard, onChange: guard }, conflict(draw), fields(kind, draft, row, data, problem)),
    async () => {
      problem = null;
      if (row) {
        const now = await again(kind, id, query);
        if (!now) throw new Refusal(404, "Not saved: it was deleted, or your token was.");
        // Compare the content, not the index: a write of the same content is no conflict.
        if (now.Hash !== seen.Hash) {
          seen = theirs = now;
          draft.templated = drafted(now).templated;
          throw new Refusal(409, "Not saved: another client has changed it since you opened it. Both versions are shown below. Save again to overwrite the current version.");
        }
      }
      theirs = null;
      try {
        return (await ask(row ? `${one}/${part(id)}` : one, { method: "PUT", query, body: body(kind, draft, seen) })).body;
      } catch (error) {
        problem = kind === "policies" ? spot(error.message) : null;
        throw error;
      }
    }, { isWide: true, action: row ? "Save" : "Create" });
  if (answer) await written(kind, data, answer, !row);
}

/// Asks for confirmation before Escape discards changes.
function guard(event) {
  const box = event.target.closest("dialog");
  box.oncancel = async (leaving) => {
    if (leaving.target !== box) return;
    leaving.preventDefault();
    if (await confirm("Close this form?", "Your changes are lost.", "Close")) box.close();
  };
}

async function written(kind, data, answer, isNew) {
  const { SecretID: secret, ...row } = answer, id = row[KINDS[kind].id];
  data.changed(kind, id, row);
  const from = place.value;
  if (isNew && secret) await showOnce(secret);
  else tell(`${isNew ? "Created" : "Saved"} ${called(kind, row)}.`);
  if (isNew && place.value === from) go(to("access", kind, id));
}

/// Creates another token with the same permissions.
export async function clone(data, row) {
  let description = row.Description;
  const answer = await form("Clone this token", () => [h("p", null, "Creates a token with the same permissions and its own secret", row.ExpirationTime && ". It expires at the same time", "."),
    field("Description", h("input", { type: "text", autofocus: true, value: description, onInput: (event) => { description = event.target.value; } }))],
  async () => (await ask(`/v1/acl/token/${part(row.AccessorID)}/clone`, { method: "PUT", body: { Description: description } })).body, { action: "Clone" });
  if (answer) await written("tokens", data, answer, true);
}

/// Asks for confirmation, deletes the object, and returns to the list.
export async function remove(kind, data, row, text) {
  const { one, word, id: key } = KINDS[kind];
  if (!await confirm(`Delete the ${word} ${called(kind, row)}?`, text)) return;
  try {
    await ask(`${one}/${part(row[key])}`, { method: "DELETE" });
  } catch (error) {
    tell(error.message, "critical");
    return;
  }
  tell(`Deleted ${called(kind, row)}.`);
  if (place.value.names[2] === row[key]) go(to("access", kind));
  data.changed(kind, row[key], null);
}

/// A secret with a button to copy it. The secret exists only as a text node, not in an attribute.
export const secretLine = (secret) => h("span", { class: "line" }, h("code", null, secret), button("Copy the secret", async ({ currentTarget: here }) => {
  try { await navigator.clipboard.writeText(secret); here.textContent = "Copied"; } catch { getSelection().selectAllChildren(here.previousElementSibling); }
}, "quiet"));

/// Shows the secret of a new token until the dialog is closed or the page changes its location.
async function showOnce(secret) {
  const leaving = new AbortController();
  await dialog("Secret of the new token", (close) => {
    place.listen(() => close(), leaving.signal);
    return [h("p", null, "Anyone with this secret has the permissions of the token. Store it safely now: this page does not keep it."), secretLine(secret),
      h("div", { class: "actions" }, h("button", { type: "button", class: "primary", autofocus: true, onClick: () => close() }, "Done"))];
  });
  leaving.abort();
}

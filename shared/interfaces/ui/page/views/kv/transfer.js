// @ts-check
// The export of a folder to a file, and the import of such a file after a preview.

import { h } from "../../lib/dom.js";
import { ask, InputError, isUnaskable, Refusal } from "../../lib/api.js";
import { download, field, form, some, tell } from "../../lib/parts.js";
import { formatExport, parseExport, parseWithFlags } from "./export-format.js";
import { keyBox } from "./key.js";
import { folder, path } from "./names.js";
import { showResult, writeList } from "./review.js";
import { bytesOf } from "./text.js";

/** @typedef {KeyRow & KeyWrite} PlannedWrite `ModifyIndex` is that of the key at the preview, or 0. */

/** The status of a transaction whose operation has failed. */
const CONFLICT = 409;
const CHANGED = "it has changed since the preview";

/**
 * Runs one operation as a transaction, which has the key in its body. Only keys that no path can name need it: in
 * Base64, the largest values exceed the size limit of a transaction.
 * @type {(operation: object) => Promise<KeyRow[]>}
 */
async function transact(operation) {
  const body = JSON.stringify([{ KV: operation }]).replace(/"Flags":"0*(\d+)"/, '"Flags":$1');
  try {
    const answer = await ask("/v1/txn", { method: "PUT", body, asText: true });
    /** @type {{ KV: KeyRow }[]} */
    const results = parseWithFlags(answer.body).Results ?? [];
    return results.map((result) => result.KV);
  } catch (error) {
    if (!(error instanceof Refusal) || error.status !== CONFLICT) throw error;
    const reason = JSON.parse(error.message).Errors[0].What;
    throw new Refusal(CONFLICT, reason.endsWith("index is stale") ? CHANGED : reason);
  }
}

/** @type {(prefix: string) => Promise<KeyRow[]>} */
async function rowsBelow(prefix) {
  if (isUnaskable(prefix)) return transact({ Verb: "get-tree", Key: prefix });
  const { body } = await ask(path(prefix), { query: { recurse: true }, asText: true, orNothing: true });
  return body ? parseWithFlags(body) : [];
}

/** @type {(prefix: string, readsAll?: boolean) => Promise<void>} */
export async function exportKeys(prefix, readsAll) {
  const rows = await rowsBelow(prefix);
  download(`${prefix.split("/").filter(Boolean).join("-") || "keys"}.json`, formatExport(rows));
  tell(`Exported ${some(rows.length, "key")}${readsAll ? "" : " that this token may read"}.`);
}

/**
 * Prefixes that cover these keys, none of which contains another. Reading only them avoids reading the whole store.
 * @param {string[]} keys
 */
function coveringPrefixes(keys) {
  /** @type {string[]} */
  const prefixes = [];
  for (const prefix of keys.map((key) => folder(key) || key).sort()) {
    const last = prefixes.at(-1);
    if (!last || !prefix.startsWith(last)) prefixes.push(prefix);
  }
  return prefixes;
}

/** @type {(file: File, prefix: string) => Promise<{ writes: PlannedWrite[], unchanged: number }>} */
async function plan(file, prefix) {
  const start = prefix.toWellFormed().replace(/^\/+|\/+$/g, "");
  /** @type {Map<string, KeyRow>} */
  const wanted = new Map();
  for (const row of parseExport(await file.text())) {
    const key = start ? `${start}/${row.Key.replace(/^\/+/, "")}` : row.Key;
    const other = wanted.get(key);
    if (other && other.Key !== row.Key) throw new InputError(`Both ${other.Key} and ${row.Key} would become ${key}. Rename one in the file.`);
    wanted.set(key, row);
  }

  /** @type {Map<string, KeyRow>} */
  const present = new Map();
  for (const covering of coveringPrefixes([...wanted.keys()])) {
    for (const row of await rowsBelow(covering)) present.set(row.Key, row);
  }

  /** @type {PlannedWrite[]} */
  const writes = [];
  for (const [key, row] of wanted) {
    const old = present.get(key);
    if (old && (old.Value ?? "") === row.Value && old.Flags === row.Flags) continue;
    writes.push({ ...row, Key: key, Operation: old ? "update" : "create", ModifyIndex: old?.ModifyIndex ?? 0 });
  }
  if (writes.length === 0) throw new InputError(`Nothing to import: ${file.name} has ${some(wanted.size, "key")}, and none differs from the registry.`);
  return { writes, unchanged: wanted.size - writes.length };
}

/**
 * Returns why the key was skipped, or null if it was written.
 * @param {PlannedWrite} row
 */
async function write(row) {
  try {
    if (isUnaskable(row.Key)) {
      await transact({ Verb: "cas", Key: row.Key, Index: row.ModifyIndex, Flags: row.Flags, Value: row.Value });
      return null;
    }
    const query = { cas: row.ModifyIndex, flags: row.Flags };
    const { body } = await ask(path(row.Key), { method: "PUT", query, body: new Blob([bytesOf(row.Value)]) });
    return body === true ? null : CHANGED;
  } catch (error) {
    if (error instanceof Refusal && [400, 403, CONFLICT, 413].includes(error.status)) return error.message;
    throw error;
  }
}

/**
 * Closing the dialog stops the writes. After a failed request, “Import” continues with the remaining ones.
 * @param {{ writes: PlannedWrite[], unchanged: number }} planned
 */
async function confirmAndWrite({ writes, unchanged }) {
  /** @type {SkippedKey[]} */
  const skipped = [];
  const preview = writeList(writes);
  let done = 0;
  let isClosed = false;
  let redraw = () => {};
  let writing = Promise.resolve();

  /** @param {() => void} draw */
  const fields = (draw) => {
    redraw = draw;
    return [preview, h("p", { class: "hint" }, done > 0 ? `${done} of ${writes.length} done.` : `${unchanged} unchanged.`)];
  };
  const writeRest = async () => {
    while (done < writes.length && !isClosed) {
      const problem = await write(writes[done]);
      if (problem) skipped.push({ Key: writes[done].Key, Summary: problem });
      done += 1;
      redraw();
    }
  };
  const submit = () => {
    writing = writeRest();
    return writing;
  };
  await form("Import these keys?", fields, submit, { action: "Import", isWide: true });

  isClosed = true;
  await Promise.allSettled([writing]);
  if (done > 0) showResult("Import", `Imported ${done - skipped.length} of ${some(writes.length, "key")}.`, skipped);
}

export async function importKeys() {
  /** @type {File | undefined} */
  let file;
  let prefix = "";
  /** @param {FieldEvent} event */
  const onChange = (event) => { file = event.target.files?.[0]; };
  /** @param {string} text */
  const onPrefix = (text) => { prefix = text; };
  const fields = () => [
    field("File", h("input", { type: "file", required: true, onChange }), "From “Export” or from lictor kv export. It has the full names of its keys."),
    field("Prefix", keyBox({}, onPrefix), "Optional. With copies/, the key web/limit becomes copies/web/limit."),
  ];
  const planned = await form("Import keys", fields, () => file && plan(file, prefix), { action: "Preview" });
  if (planned) await confirmAndWrite(planned);
}

// @ts-check
// The file format of `lictor kv export` and `lictor kv import`.

import { InputError } from "../../lib/api.js";

/**
 * Parses JSON in which flags become strings, because parsing rounds 64-bit numbers.
 * @param {string} text
 */
export const parseWithFlags = (text) => JSON.parse(text.replace(/("flags"\s*:\s*)(\d+)(?=\s*[,}])/gi, '$1"$2"'));

/**
 * The same bytes as the command writes, so that an export under version control does not change.
 * @param {KeyRow[]} rows
 */
export function formatExport(rows) {
  const entries = rows.map((row) => ({ key: row.Key, flags: row.Flags, value: row.Value ?? "" }));
  return `${JSON.stringify(entries, null, "\t")}\n`
    .replace(/\t"flags": "(\d+)"/g, '\t"flags": $1')
    .replace(/[<>&]/g, (character) => `\\u00${character.charCodeAt(0).toString(16)}`);
}

/**
 * @param {string} text
 * @returns {KeyRow[]}
 * @throws {InputError} The text is not an export.
 */
export function parseExport(text) {
  const remedy = "Choose a file from “Export” or from lictor kv export.";
  let entries;
  try {
    entries = parseWithFlags(text) ?? [];
  } catch (error) {
    throw new InputError(`The file is not JSON (${error}). ${remedy}`);
  }
  if (!Array.isArray(entries)) throw new InputError(`The file is not a list of keys. ${remedy}`);
  return entries.map(parseEntry);
}

/**
 * As in the command, the case of a field's name is ignored, and null counts as empty.
 * @type {(entry: object | null, at: number) => KeyRow}
 */
function parseEntry(entry, at) {
  const fields = Object.entries(entry ?? {}).filter(([, content]) => content !== null);
  const { key, flags = "0", value = "", namespace } = Object.fromEntries(fields.map(([name, content]) => [name.toLowerCase(), content]));
  if (typeof key !== "string" || !key) throw new InputError(`Entry ${at + 1} has no key. Add one, or remove the entry.`);

  /** @param {string} problem */
  const invalid = (problem) => new InputError(`Entry ${at + 1} (${key}): ${problem}.`);
  if (!key.isWellFormed()) throw invalid("the key is not valid Unicode. Remove its unpaired surrogate");
  if (namespace && namespace !== "default") throw invalid(`Lictor has no namespaces. Remove the namespace ${namespace}`);
  if (typeof flags !== "string" || !/^\d+$/.test(flags) || BigInt(flags) >= 2n ** 64n) throw invalid(`the flags are ${flags}. Use an unsigned 64-bit number`);
  if (typeof value !== "string") throw invalid("the value must be a string in Base64");
  try {
    if (value.replace(/\s/g, "").length % 4 === 0) return { Key: key, Flags: flags, Value: btoa(atob(value)) };
  } catch {
    throw invalid("the value must be in Base64");
  }
  // `atob` accepts a value without padding, and so most plain words.
  throw invalid("the value must be in Base64, with padding");
}

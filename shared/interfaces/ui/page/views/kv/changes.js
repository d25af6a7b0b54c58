// The recorded changes of a key or a prefix, loaded page by page, and the versions of a key that follow from them.

import { part, token } from "../../lib/api.js";
import { askHistory, reloading } from "../../lib/history.js";

/// Minimum pause between two requests, in ms.
const PAUSE_MS = 200;
/// The servers' limit for the entries of a page.
const MAX_LIMIT = 10000;

export const isDeletion = (change) => change.Operation === "delete" || change.Operation === "delete-tree";
export const isPurge = (change) => change.Operation === "purge" || change.Operation === "purge-tree";

/// The loaded changes. Calls `update` after each response.
export class Changes {
  /// The first response, with the `Entries` of all loaded pages and the `Next` of the last. Null: not loaded.
  page = null;
  error = null;
  #isOutdated = true;
  #wantsOlder = false;
  #again;

  constructor(key, { recurse = false, limit, signal, update }) {
    const request = (query) => askHistory(`keys/${part(key)}`, { query: { recurse, ...query }, signal });
    const load = async () => {
      if (this.#isOutdated) {
        this.#isOutdated = false;
        this.page = await request({ limit: Math.min(Math.max(limit, this.page?.Entries.length ?? 0), MAX_LIMIT) });
      }
      if (this.#wantsOlder && this.page.Next) {
        const older = await request({ limit, before: this.page.Next });
        this.page = { ...this.page, Entries: [...this.page.Entries, ...older.Entries], Next: older.Next };
      }
      this.#wantsOlder = false;
      this.error = null;
      update();
    };
    const fail = (error) => {
      this.error = error;
      this.#isOutdated = true;
      // Remove data that the token may not read, or that the servers have dropped.
      if (error.status >= 400 && error.status < 500) this.page = null;
      update();
    };
    token.listen(() => { this.#isOutdated = true; }, signal);
    this.#again = reloading({ load, fail, pauseMs: PAUSE_MS, signal });
  }

  reload() {
    this.#isOutdated = true;
    this.#again();
  }

  loadOlder() {
    this.#wantsOlder = true;
    this.#again();
  }
}

/// The versions of a key, the newest first: `{ change, index, before, after, point }`. `current` is the key's row, or null.
///
/// `before` and `after` are `{ state, row }`, with the states of `FormerState` or `unknown`. A change has only the row
/// before it, so the row after it comes from the next change. A value whose own change is not recorded is a version without
/// `change` and `before`. `point` is the index that restores the version, or null if there is none.
export function versionsOf({ Entries: changes, Next: next, CompleteSince: since }, current) {
  const versions = [];
  let later = { state: current ? "present" : "absent", row: current };
  let laterIndex = Infinity;
  const add = (version, point) => {
    // The states within a transaction have no index of their own.
    const isRestorable = version.after.state === "present" && version.index < laterIndex && point >= since.Index;
    versions.push({ ...version, point: isRestorable ? point : null });
  };
  const addUnrecorded = () => add({ index: later.row.ModifyIndex, after: later }, laterIndex - 1);
  for (const change of changes) {
    if (laterIndex < Infinity && later.row?.ModifyIndex > change.Index) addUnrecorded();
    const before = { state: change.FormerState, row: change.Former };
    add({ change, index: change.Index, before, after: stateAfter(change, later) }, change.Index);
    later = before;
    laterIndex = change.Index;
  }
  if (!next && changes.length > 0 && later.row) addUnrecorded();
  return versions;
}

/// The state that a change has left, given the next known state of the key.
function stateAfter(change, later) {
  if (isDeletion(change) || isPurge(change)) return { state: "absent", row: null };
  if (later.row?.ModifyIndex === change.Index) return later;
  if (later.row || later.state === "absent") return { state: later.row?.Session ? "locked" : "unknown", row: null };
  return later;
}

// @ts-check
// The requests of a restore: a dry run, and then exactly its writes.

import { datacenter, InputError, part } from "../../lib/api.js";
import { askHistory } from "../../lib/history.js";

/** The keys of one request. A restore can be cancelled only between requests. */
const PREVIEW_KEYS = 5000;
const WRITTEN_KEYS = 250;

/** The restore of a key, or of a folder (`recurse`). */
export class RestorePlan {
  /** The point to go back to. */
  index = 0;
  /** @type {{ writes: KeyWrite[], skipped: SkippedKey[] }} */
  preview = { writes: [], skipped: [] };
  /** @type {{ writes: KeyWrite[], skipped: SkippedKey[] }} */
  result = { writes: [], skipped: [] };
  /** The point before the first write. */
  undoIndex = 0;
  /** Whether writes were requested, even without a response. */
  hasWritten = false;
  isDone = false;
  #path;
  #scope;
  /** @type {{ to?: string, plan?: string }} */
  #points = {};
  #after = "";

  /** @param {string} key @param {boolean} recurse */
  constructor(key, recurse) {
    this.#path = part(key);
    // A request can outlast its dialog, when the user can select another datacenter.
    this.#scope = { dc: datacenter(), recurse };
  }

  /** @param {object} query */
  #request(query) {
    return askHistory(`restore/${this.#path}`, { method: "POST", query: { ...this.#scope, ...this.#points, ...query } });
  }

  /** @param {string} point */
  async load(point) {
    this.#points = { to: point };
    let after = "";
    do {
      const page = await this.#request({ "dry-run": true, limit: PREVIEW_KEYS, after });
      this.preview.writes.push(...page.Entries);
      this.preview.skipped.push(...page.Gaps);
      // A duration moves with the clock, and keys change. With indexes, all further requests mean the same.
      this.#points = { plan: `${page.Index}-${page.ToIndex}` };
      this.index = page.Index;
      after = page.Next;
    } while (after);
  }

  /**
   * Precedes the writes.
   * @param {number} [shownIndex] Refuses to begin after any later change.
   */
  async begin(shownIndex = Infinity) {
    if (this.hasWritten) return;
    const changes = await askHistory(`keys/${this.#path}`, { query: { ...this.#scope, limit: 1 } });
    const lastChange = changes.Entries[0]?.Index ?? 0;
    if (lastChange > shownIndex) throw new InputError("Nothing was restored: a key has changed since the preview. Cancel, and start again.");
    this.undoIndex = changes.Index;
  }

  /** Writes the next keys. After an error, another call continues. */
  async writePage() {
    this.hasWritten = true;
    const page = await this.#request({ limit: WRITTEN_KEYS, after: this.#after });
    this.result.writes.push(...page.Entries);
    this.result.skipped.push(...page.Gaps);
    this.#after = page.Next;
    this.isDone = !page.Next;
  }
}

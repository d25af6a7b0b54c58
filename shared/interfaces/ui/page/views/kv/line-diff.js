// The lines that differ between two texts. Independent of the DOM.

/// Unchanged lines that are kept before and after a change.
const CONTEXT = 2;
/// Above this number of removed and added lines, the search for common lines ends and the whole range counts as replaced.
const MAX_EDITS = 1000;

/// Compares two lists of lines. Returns `{ kind, text }` for each line, with the kind `same`, `removed` or `added`. A run of
/// unchanged lines far from any change becomes `{ kind: "skipped", count }`.
export function lineDiff(before, after) {
  const [start, end] = commonEnds(before, after);
  const [removed, added] = [before, after].map((lines) => lines.slice(start, lines.length - end));
  const middle = shortestEdit(removed, added) ?? [...marked("removed", removed), ...marked("added", added)];
  return folded([...marked("same", before.slice(0, start)), ...middle, ...marked("same", before.slice(before.length - end))]);
}

/// The numbers of equal items at the start and at the end of two lists. The two ranges do not overlap.
export function commonEnds(one, other) {
  const most = Math.min(one.length, other.length);
  let start = 0;
  let end = 0;
  while (start < most && one[start] === other[start]) start++;
  while (end < most - start && one.at(-1 - end) === other.at(-1 - end)) end++;
  return [start, end];
}

const marked = (kind, lines) => lines.map((text) => ({ kind, text }));

/// Myers' algorithm (“An O(ND) Difference Algorithm and Its Variations”, 1986). Returns null above `MAX_EDITS`.
function shortestEdit(before, after) {
  if (!before.length || !after.length) return null;
  // `rounds[edits][n]` is the furthest position in `before` after `edits` edits, of which `n` are removals.
  const rounds = [];
  for (let edits = 0; edits <= MAX_EDITS; edits++) {
    const round = new Int32Array(edits + 1);
    rounds.push(round);
    for (let removals = 0; removals <= edits; removals++) {
      const shift = edits - 2 * removals;
      let at = edits ? lastEdit(rounds[edits - 1], removals).at : 0;
      while (at < before.length && before[at] === after[at + shift]) at++;
      round[removals] = at;
      if (at >= before.length && at + shift >= after.length) return traceBack(rounds, removals, before, after);
    }
  }
  return null;
}

/// The edit that leads furthest from the previous round, and the position in `before` after it.
function lastEdit(previous, removals) {
  const isRemoval = removals === previous.length || (removals > 0 && previous[removals - 1] >= previous[removals]);
  return { isRemoval, at: isRemoval ? previous[removals - 1] + 1 : previous[removals] };
}

function traceBack(rounds, allRemovals, before, after) {
  const runs = [];
  let removals = allRemovals;
  for (let edits = rounds.length - 1; edits > 0; edits--) {
    const { isRemoval, at } = lastEdit(rounds[edits - 1], removals);
    const edit = isRemoval ? { kind: "removed", text: before[at - 1] } : { kind: "added", text: after[at + edits - 2 * removals - 1] };
    runs.push([edit, ...marked("same", before.slice(at, rounds[edits][removals]))]);
    if (isRemoval) removals--;
  }
  runs.push(marked("same", before.slice(0, rounds[0][0])));
  return runs.reverse().flat();
}

function folded(lines) {
  const kept = [];
  for (const [at, line] of lines.entries()) {
    const isNearChange = lines.slice(Math.max(0, at - CONTEXT), at + CONTEXT + 1).some(({ kind }) => kind !== "same");
    if (isNearChange) kept.push(line);
    else if (kept.at(-1)?.kind === "skipped") kept.at(-1).count++;
    else kept.push({ kind: "skipped", count: 1 });
  }
  return kept;
}

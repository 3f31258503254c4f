
// The difference between two lists, by Myers' algorithm.

/** Number of insertions and deletions beyond which all between the first and the last one counts as replaced. */
const MOST_EDITS = 2000;

/**
 * Returns for each element of `after` its place in `before`, or -1 if it is new.
 * @param {string[]} before
 * @param {string[]} after
 */
function matchesOf(before, after) {
  const places = new Int32Array(after.length).fill(-1);
  let head = 0;
  let [oldEnd, newEnd] = [before.length, after.length];
  for (; head < oldEnd && head < newEnd && before[head] === after[head]; head += 1) places[head] = head;
  while (oldEnd > head && newEnd > head && before[oldEnd - 1] === after[newEnd - 1]) places[--newEnd] = --oldEnd;

  // With `edits` edits, of which `inserted` are insertions, `before` is matched up to `reached[edits][inserted]`.
  /** @type {Int32Array[]} */
  const reached = [];
  /** @type {(edits: number, inserted: number) => boolean} */
  const endsInInsertion = (edits, inserted) => (
    inserted === edits || (inserted > 0 && reached[edits - 1][inserted - 1] > reached[edits - 1][inserted])
  );
  /** @type {(edits: number, inserted: number) => number} */
  const startOf = (edits, inserted) => {
    if (edits === 0) return head;
    return endsInInsertion(edits, inserted) ? reached[edits - 1][inserted - 1] : reached[edits - 1][inserted] + 1;
  };
  /** @type {(edits: number, inserted: number) => void} */
  const walkBack = (edits, inserted) => {
    for (; edits >= 0; edits -= 1) {
      for (let at = startOf(edits, inserted); at < reached[edits][inserted]; at += 1) places[at + 2 * inserted - edits] = at;
      if (endsInInsertion(edits, inserted)) inserted -= 1;
    }
  };
  for (let edits = 0; edits <= MOST_EDITS; edits += 1) {
    reached.push(new Int32Array(edits + 1));
    for (let inserted = 0; inserted <= edits; inserted += 1) {
      const shift = 2 * inserted - edits;
      let at = startOf(edits, inserted);
      while (at < oldEnd && at + shift < newEnd && before[at] === after[at + shift]) at += 1;
      reached[edits][inserted] = at;
      if (at >= oldEnd && at + shift >= newEnd) {
        walkBack(edits, inserted);
        return places;
      }
    }
  }
  return places;
}

/**
 * Returns for each element of `after` the place in `before` of the element that it is or replaces, or -1.
 * @param {string[]} before
 * @param {string[]} after
 */
function originsOf(before, after) {
  const places = matchesOf(before, after);
  const kept = new Set(places);
  for (let at = 0, next = 0; at < places.length; at += 1) {
    if (places[at] < 0 && next < before.length && !kept.has(next)) places[at] = next;
    if (places[at] >= 0) next = places[at] + 1;
  }
  return places;
}

/** @typedef {{ sign: "+" | "-" | " ", text: string }} DiffLine */

/**
 * Returns the lines of both texts in one list.
 * @param {string} before
 * @param {string} after
 */
function diffLines(before, after) {
  const [old, now] = [before.split("\n"), after.split("\n")];
  const places = matchesOf(old, now);
  const kept = new Set(places);
  /** @type {DiffLine[]} */
  const lines = [];
  let next = 0;
  const addRemoved = () => {
    for (; next < old.length && !kept.has(next); next += 1) lines.push({ sign: "-", text: old[next] });
  };
  now.forEach((text, at) => {
    addRemoved();
    lines.push({ sign: places[at] < 0 ? "+" : " ", text });
    if (places[at] >= 0) next += 1;
  });
  addRemoved();
  return lines;
}

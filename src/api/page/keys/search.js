
// Find: reads the keys page by page, and lists those that contain a text.

/** Number of keys that a search reads at a time, and of matches after which it pauses. */
const SEARCHED = 2000;
const MATCHES = 100;

/**
 * @param {string} needle
 * @returns {Search}
 */
const newSearch = (needle, wanted = MATCHES) => ({ needle, matches: [], next: "", searched: 0, wanted, job: newJob() });

/** @param {Search} search */
const isSearching = (search) => search.next !== END && search.matches.length < search.wanted;

/**
 * @param {Session} session
 * @param {Search} search
 */
function readMatches(session, search) {
  if (!isSearching(search)) return;
  run(session, search.job, async (signal, missed) => {
    const from = search.next;
    const { keys, next } = await readKeys(session, { from, end: END, limit: SEARCHED }, signal);
    if (search.next !== from) return;
    search.next = next;
    for (const key of keys) {
      if (search.matches.length >= search.wanted) {
        search.next = key;
        break;
      }
      if (key.includes(search.needle)) search.matches.push(key);
      search.searched += 1;
    }
    for (const change of missed) changeMatches(search, change);
  });
}

/**
 * @param {Search} search
 * @param {Change} change
 */
function changeMatches(search, { key, version }) {
  if (key >= search.next || !key.includes(search.needle)) return;
  const place = firstPlace(search.matches, (match) => match >= key);
  search.matches.splice(place, search.matches[place] === key ? 1 : 0, ...(version > 0 ? [key] : []));
  // New keys must not lengthen the list for ever. A new start keeps the number of searched keys true.
  if (search.matches.length > search.wanted + MATCHES) Object.assign(search, { matches: [], next: "", searched: 0 });
}

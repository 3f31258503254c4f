
// The model: all that the page knows. Actions, answers and watch events change it, and call `changed`. That starts
// the reads that the model lacks (`jobs.js`), and draws the page from it (`draw.js`). Nothing else touches the document.

/**
 * @typedef {object} Model
 * @property {Session} session
 * @property {Login | null} login the login form. While it is shown, the session is hidden and idle
 * @property {string} outage why the keys may be old; empty while the member is healthy
 * @property {boolean} isFull whether the alarm NOSPACE is raised
 * @property {string | null} focus ID of the element that gets the focus at the next drawing
 */

/** @typedef {{ note: string, isSending: boolean }} Login */

/**
 * All that belongs to one user. Another user gets a new session, so a late answer cannot reach that user's page.
 * @typedef {object} Session
 * @property {string | null} user
 * @property {string | null} token is in no cookie and in no storage, so it ends with the page
 * @property {Link} link
 * @property {string} cluster ID of the cluster that was read
 * @property {Span[] | null} spans what the user may read, in order and disjoint; null until that is known
 * @property {Range[] | null} writable what the user may write; null for all keys
 * @property {AbortController} reads ends the reads that are under way
 * @property {Set<Change[]>} missed the watch events since the start of each such read
 * @property {Map<string, Folder>} folders the open folders by prefix; the empty prefix is the top
 * @property {{ id: string, start: string } | null} cursor the row of the tree that the Tab key reaches
 * @property {boolean} revealsEntry whether the tree has yet to scroll to the open key
 * @property {string} findText
 * @property {Search | null} search
 * @property {Map<string, Usage>} usage the open folders of "What fills the store"
 * @property {boolean} isStandby
 * @property {string} folder the folder that is shown, or that has the open or the new key
 * @property {Entry | null} entry the open key
 * @property {Editor | null} editor
 */

/**
 * State of the live connection.
 * @typedef {object} Link
 * @property {"connecting" | "live" | "paused" | "broken"} state
 * @property {"websocket" | "fetch"} transport
 * @property {string} problem why it is broken
 * @property {boolean} canResume whether a new watch can continue where the last one ended
 */

/** @typedef {{ from: string, end: string }} Range */

/**
 * A range of keys, with their number at the revision up to which the watch has delivered.
 * @typedef {{ from: string, end: string, keys: number, revision: bigint }} Span
 */

/**
 * A revision of a key. A deletion has version 0.
 * @typedef {{ key: string, value: string, lease: bigint, created: bigint, revision: bigint, version: number }} Change
 */

/**
 * A read that is repeated until it succeeds or is denied.
 * @typedef {{ isBusy: boolean, failure: Failure | null }} Job
 */

/**
 * @typedef {object} Folder
 * @property {string} prefix
 * @property {Item[]} items in order. Those from `next` on are left from before a reload, until they are read again
 * @property {string} next the first key that was not read yet
 * @property {number} wanted number of items to show
 * @property {Job} job
 */

/**
 * A key or a folder in a folder. A folder exists as long as its `witness`, which is any key in it. Null means that
 * the witness was deleted, and that another one must be read.
 * @typedef {{ start: string, isFolder: boolean, witness: string | null }} Item
 */

/**
 * @typedef {object} Search
 * @property {string} needle
 * @property {string[]} matches in order
 * @property {string} next the first key that was not searched yet
 * @property {number} searched number of keys
 * @property {number} wanted number of matches after which it pauses
 * @property {Job} job
 */

/**
 * No watch tells when the usage, a lease or the oldest revision changes. So each is shown with the time of its read.
 * @typedef {{ at: Date | null, isDue: boolean, job: Job }} Reading
 */

/** @typedef {Reading & { answer: UsageAnswer | null }} Usage */

/**
 * @typedef {object} Entry
 * @property {string} key
 * @property {Change | null | undefined} current null if there is no such key, undefined if that is unknown
 * @property {bigint} asOf revision of the store at which `current` held
 * @property {Revisions | null} history null until the key was read
 * @property {Change | null} chosen the older revision that is shown instead of the current one
 * @property {Change | null} against the revision with which the shown one is compared
 * @property {number} wanted number of changes that the history reads
 * @property {Form | null} form how the user wants to see the value
 * @property {Map<bigint, Lease>} leases
 * @property {"none" | "sending" | "unknown"} deletion state of the user's Delete
 * @property {string} note why the last action failed
 * @property {bigint} saved revision of the user's Save, until the key changes again; otherwise 0
 * @property {Job} job
 */

/**
 * @typedef {object} Revisions
 * @property {Change[]} changes the newest first, without a gap
 * @property {bigint} asOf revision of the store up to which the list and `newer` count all changes
 * @property {number} newer number of later changes that had no room in the list
 * @property {boolean} isComplete whether the store has no older change
 * @property {Date | null} at when the store was last known to have the oldest change
 * @property {boolean} isDue whether that is to be checked
 * @property {Job} job
 * @property {WeakMap<Change, TimeSpan>} times when the changes were written, as far as that was read
 * @property {Job} dating reads these times
 */

/**
 * Revisions with the times of the first and the last one. The gateway omits a time that is unknown.
 * @typedef {{ first_revision?: string, last_revision?: string, from_millis?: string, to_millis?: string }} TimeSpan
 */

/** @typedef {"json" | "text" | "hex"} Form */

/** @typedef {Reading & { life: { granted: number, left: number } | "gone" | "unknown" }} Lease */

/**
 * @typedef {object} Editor
 * @property {string | null} newKey text of the key's field; null if the editor belongs to the open key
 * @property {Change | null} base what Save replaces; null if it creates the key
 * @property {Change | null} source the revision whose value was loaded
 * @property {Draft} draft
 * @property {string} ttl text of the TTL's field
 * @property {Write | null} write the Save that is under way, or whose outcome is unknown
 * @property {string} note why the last action failed
 */

/**
 * A conditional write. It can be repeated, because it replaces no later value.
 * @typedef {object} Write
 * @property {string} key
 * @property {string} value
 * @property {Change | null} expected what it replaces; null for no key
 * @property {bigint} since a revision of the store from before it was sent
 * @property {number} ttl seconds of the lease that it grants; 0 for none
 * @property {bigint | null} lease that the key has afterwards; null until it is granted
 * @property {boolean} keepsLease
 * @property {boolean} isSending
 * @property {boolean} isUnknown whether an attempt may have been applied, or may still be
 */

/** @returns {Job} */
const newJob = () => ({ isBusy: false, failure: null });

/** @returns {Reading} */
const newReading = () => ({ at: null, isDue: true, job: newJob() });

/**
 * @param {string | null} user
 * @returns {Session}
 */
const newSession = (user) => ({
  user,
  token: null,
  link: { state: "connecting", transport: "websocket", problem: "", canResume: false },
  cluster: "",
  spans: null,
  writable: null,
  reads: new AbortController(),
  missed: new Set(),
  folders: new Map(),
  cursor: null,
  revealsEntry: false,
  findText: "",
  search: null,
  usage: new Map(),
  isStandby: false,
  folder: "",
  entry: null,
  editor: null,
});

/** @type {Model} */
const model = { session: newSession(null), login: null, outage: "", isFull: false, focus: null };

/** Time for which watch events gather before they are drawn, in milliseconds. */
const GATHERING = 200;

let isDrawingDue = false;
let isGathering = false;

/** Brings the reads and the document up to date with the model, once the current task has changed it. */
function changed() {
  if (isDrawingDue) return;
  isDrawingDue = true;
  queueMicrotask(() => {
    isDrawingDue = false;
    if (!model.login) startReads(model.session);
    draw();
  });
}

/** Calls `changed` soon, and once for many calls. */
function changedSoon() {
  if (isGathering) return;
  isGathering = true;
  setTimeout(() => {
    isGathering = false;
    changed();
  }, GATHERING);
}

/** @param {Session} session */
const totalKeys = (session) => (session.spans ?? []).reduce((sum, span) => sum + span.keys, 0);

/**
 * Returns whether the user may read every key that begins with a prefix.
 * @type {(session: Session, prefix: string) => boolean}
 */
const mayReadAll = (session, prefix) => (spanOf(session, prefix || "\0")?.end ?? "") >= endOf(prefix);

/**
 * Returns whether the user may write any key of a range.
 * @type {(session: Session, from: string, end?: string) => boolean}
 */
const mayWrite = ({ isStandby, writable }, from, end = from + "\0") => (
  !isStandby && (writable?.some((range) => range.from < end && from < range.end) ?? true)
);

/**
 * Returns the place of the first element for which `isReached` holds. It must hold for all later ones.
 * @template T
 * @param {T[]} list
 * @param {(element: T) => boolean} isReached
 */
function firstPlace(list, isReached) {
  let low = 0;
  let high = list.length;
  while (low < high) {
    const middle = (low + high) >>> 1;
    if (isReached(list[middle])) high = middle;
    else low = middle + 1;
  }
  return low;
}


// Calls of the JSON gateway on this port.

/** Time after which a call fails, in milliseconds. The member answers "no leader" within half of it. */
const DEADLINE = 15000;

/** gRPC's status codes. */
const CODE = { invalid: 3, notFound: 5, denied: 7, exhausted: 8, precondition: 9, outOfRange: 11, unauthenticated: 16 };

/** A call that has failed. */
class Failure extends Error {
  /** @param {{ code?: number, message?: string }} status the code is gRPC's, and absent if the member gave no answer */
  constructor({ code, message = "the member gives no reason" }) {
    super(visible(message.trim().replace(/^etcdserver: /, "")));
    this.code = code;
  }

  /** Whether the member asks who calls: there are users, and the token is missing, expired or outdated. */
  get needsLogin() {
    // A watch that is canceled has no code.
    return this.code === CODE.unauthenticated || /^(invalid auth token|user name is empty|revision of auth store is old)/.test(this.message);
  }

  /** Whether the user lacks a permission. */
  get isDenied() {
    return this.code === CODE.denied && this.message.startsWith("permission denied");
  }

  get isCompacted() {
    return this.code === CODE.outOfRange && this.message.includes("compacted");
  }

  get lacksLease() {
    return this.code === CODE.notFound && this.message.includes("lease not found");
  }

  /** Whether a write that has failed in this way is certainly not applied. */
  get isRefusal() {
    return Object.values(CODE).some((code) => code === this.code) || this.message === "no leader";
  }
}

/**
 * Returns an error as a `Failure`. Throws any other error, which is a fault of the page.
 * @param {unknown} error
 */
function failureOf(error) {
  if (error instanceof Failure) return error;
  throw error;
}

const noAnswer = () => new Failure({ message: "the member does not answer" });

/** @param {number} milliseconds */
const pause = (milliseconds) => new Promise((resolve) => setTimeout(resolve, milliseconds));

/** @param {object} message */
const toJson = (message) => JSON.stringify(message, (_, value) => (typeof value === "bigint" ? String(value) : value));

/**
 * Sends a request. Returns the response if its status is a success.
 * @param {string | null} token
 * @param {string} name
 * @param {string} body
 * @param {AbortSignal} signal
 */
async function post(token, name, body, signal) {
  const headers = { "content-type": "application/json", ...(token ? { authorization: token } : {}) };
  const response = await fetch("v3/" + name, { method: "POST", headers, body, signal, cache: "no-store" });
  if (response.ok) return response;
  // The port refuses a host or a machine in plain text, before the gateway sees the call.
  const isText = response.headers.get("content-type")?.startsWith("text/plain");
  if (isText && [403, 421].includes(response.status)) {
    throw new Failure({ code: CODE.precondition, message: await response.text() });
  }
  const answer = await response.json();
  throw new Failure(answer.error ?? answer);
}

/**
 * Makes a call with one answer. Throws a `Failure`, also after `signal`.
 * @param {{ token: string | null }} caller
 * @param {string} name
 * @param {object} message
 * @param {AbortSignal} [signal]
 * @returns {Promise<any>}
 */
async function call(caller, name, message, signal) {
  const ending = AbortSignal.any([AbortSignal.timeout(DEADLINE), ...(signal ? [signal] : [])]);
  try {
    const answer = await (await post(caller.token, name, toJson(message), ending)).json();
    signal?.throwIfAborted();
    return answer;
  } catch (error) {
    throw error instanceof Failure ? error : noAnswer();
  }
}

/**
 * Returns the fields of a request for the keys from `from` to before `end`.
 * @param {{ from: string, end: string }} span
 */
const rangeOf = ({ from, end }) => ({ key: btoa(from || "\0"), range_end: btoa(end === END ? "\0" : end) });

/** @param {{ header: { revision?: string } }} answer */
const revisionOf = (answer) => BigInt(answer.header.revision ?? 0);

/**
 * Converts a pair of the gateway, which omits what is empty or 0.
 * @param {Record<string, string>} pair
 * @returns {Change}
 */
function changeOf({ key, value = "", create_revision = "0", mod_revision = "0", version = "0", lease = "0" }) {
  return {
    key: atob(key),
    value: atob(value),
    lease: BigInt(lease),
    created: BigInt(create_revision),
    revision: BigInt(mod_revision),
    version: Number(version),
  };
}

/** @param {{ kvs?: Record<string, string>[] }} answer to a read of one key */
const pairOf = ({ kvs }) => (kvs ? changeOf(kvs[0]) : null);

/**
 * Returns whether two states of a key are the same. A store that was replaced gives old revisions to other values.
 * @type {(one: Change | null, other: Change | null) => boolean}
 */
const isSame = (one, other) => one?.revision === other?.revision && one?.value === other?.value;

/** Size in bytes up to which a request may grow by a compared value. It is far below the limit of requests. */
const COMPARED = 1 << 16;

/**
 * Runs a request if the key is still as expected, where null stands for no key. Returns the key as it is afterwards.
 * @param {Session} session
 * @param {string} key
 * @param {Change | null} expected
 * @param {object} request
 */
async function unlessChanged(session, key, expected, request) {
  const equal = { key: btoa(key), result: "EQUAL" };
  const comparesValue = expected && expected.value.length + toJson(request).length <= COMPARED;
  const compare = [
    { ...equal, target: "MOD", mod_revision: expected?.revision ?? 0n },
    ...(comparesValue ? [{ ...equal, target: "VALUE", value: btoa(expected.value) }] : []),
  ];
  const read = { request_range: { key: btoa(key) } };
  const answer = await call(session, "kv/txn", { compare, success: [request, read], failure: [read] });
  const pair = pairOf(answer.responses.at(-1).response_range);
  return { isDone: answer.succeeded === true, pair, revision: revisionOf(answer) };
}

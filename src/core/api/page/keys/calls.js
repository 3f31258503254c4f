
// Calls of the JSON gateway on this port.

const DEADLINE = 15000;

/** The token of the user. It is in no cookie and in no storage, so it ends with the page. */
let token = null;

/** An answer that is an error, with gRPC's code. */
class Refusal extends Error {
  constructor({ code, message }) {
    super(message ?? "code " + code);
    this.code = code;
  }

  /** Whether the member asks who calls: there are users, and the token is missing, expired or outdated. */
  get needsLogin() {
    return this.code === 16 || /user name is empty|invalid auth token|auth store is old/.test(this.message);
  }

  /** Whether the member has no leader to ask. It can still read its own copy. */
  get lacksLeader() {
    return this.code === 14 || this.code === 4;
  }

  /** Whether a standby has refused a linearizable read. It can still read its own copy. */
  get isOfStandby() {
    return this.code === 9 && this.message.includes("--serializable");
  }

  get isCompacted() {
    return this.code === 11;
  }

  get isForbidden() {
    return this.code === 7;
  }
}

async function send(name, body, signal) {
  const headers = { "content-type": "application/json" };
  if (token) headers.authorization = token;
  const response = await fetch("v3/" + name, { method: "POST", headers, body, signal, cache: "no-store" });
  // The port refuses a host or a machine in plain text, before the gateway sees the call.
  const isText = response.headers.get("content-type")?.startsWith("text/plain");
  if (isText && [403, 421].includes(response.status)) throw new Refusal({ code: 9, message: await response.text() });
  return response;
}

async function call(name, message, signal) {
  const deadline = AbortSignal.timeout(DEADLINE);
  const response = await send(name, JSON.stringify(message), signal ? AbortSignal.any([signal, deadline]) : deadline);
  const answer = await response.json();
  if (!response.ok) throw new Refusal(answer);
  return answer;
}

/** Sends the messages of a streaming call, and yields its answers. */
async function* stream(name, messages, signal) {
  const response = await send(name, messages.map((message) => JSON.stringify(message)).join(""), signal);
  const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
  let rest = "";
  for (;;) {
    const { value, done } = await reader.read();
    if (done) return;
    const lines = (rest + value).split("\n");
    rest = lines.pop();
    for (const line of lines) {
      const { result, error } = JSON.parse(line);
      if (error) throw new Refusal(error);
      yield result;
    }
  }
}

/** Returns a pair with its key and value as bytes. JSON omits what is empty or 0. */
function pairOf({ key, value = "", create_revision, mod_revision, version, lease = "0" }) {
  return {
    key: atob(key), value: atob(value), lease,
    created: Number(create_revision), revision: Number(mod_revision ?? 0), version: Number(version ?? 0),
  };
}

/** Returns the pair of a key, at a revision or now; null if there is none. */
async function read(key, revision = 0, serializable = false) {
  const { kvs } = await call("kv/range", { key: btoa(key), revision, serializable });
  return kvs ? pairOf(kvs[0]) : null;
}

/** Runs a request if the key is still at this revision; 0 means that there is no such key. */
async function unlessChanged(key, revision, request) {
  const compare = [{ key: btoa(key), target: "MOD", result: "EQUAL", mod_revision: revision }];
  const { succeeded } = await call("kv/txn", { compare, success: [request] });
  return succeeded === true;
}

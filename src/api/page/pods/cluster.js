
// What the reports of the pods say together. The members decide what a report has; this page only compares them.

/**
 * The parts of a member's status that this page reads. `src/status.rs` defines them.
 * @typedef {{id: string, name: string, learner: boolean}} Member
 * @typedef {{node: ?string, zone: ?string}} Place
 * @typedef {{members: number, nodes: ?number, zones: ?number, locations: {ordinal: number, location: Place}[]}} Survival
 * @typedef {object} Status
 * @property {string} name
 * @property {string} version
 * @property {boolean} ready
 * @property {boolean} serving
 * @property {boolean} starting
 * @property {{name: string, holds: boolean, detail: string}[]} clauses
 * @property {{decided: string, hint: ?string}} start
 * @property {?{start: number, decided: string}} lastStop
 * @property {string[]} unreached
 * @property {{is: string, lost?: boolean, cluster: string, node: string, boot: number, stateBytes: number,
 *   logBytes: number, snapshotBytes: number, freeBytes: number, sick: ?string}} disk
 * @property {{leader: ?string, term: number, lastIndex: number, committedIndex: number, appliedIndex: number,
 *   revision: number, failure: ?string}} consensus
 * @property {Member[]} members
 * @property {Place} location
 * @property {?Survival} survival
 * @property {?object} times
 * @property {?{usedBytes: number, quotaBytes: number}} quota
 * @property {{kind: string, quarantine: boolean}[]} raisedAlarms
 * @property {?string} role
 * @property {?string} follows
 * @property {boolean} awaitsSource
 * @property {?{seconds: ?number, revisions: ?number, halted: boolean}} lag
 */

/**
 * The answers of `/pods` and `/events`. A pod has either a status, or an address and a reason.
 * @typedef {{ordinal: number, isAnswering?: boolean, status?: Status, address?: string, reason?: string}} Pod
 * @typedef {{code: string, severity: string, member: ?string, text: string, nextStep: string}} Problem
 * @typedef {{pods: Pod[], problems: Problem[], survives: ?string}} Reports
 * @typedef {{number: number, at: string, source: string, text: string}} Decision
 */

/**
 * `view` is the report that speaks for the whole cluster.
 * @typedef {{view: Status, id: ?string, leader: ?string, members: Member[], survival: ?Survival, committed: number}} Cluster
 */

/** Returns the ordinal of a node id such as `2#1841`. */
const ordinalOf = (/** @type {string} */ id) => Number(id.split("#")[0]);

/** Returns the status of the member that serves this page. */
const ownStatus = (/** @type {Pod[]} */ pods) => pods.find((pod) => pod.isAnswering).status;

/** Returns the conditions of readiness that do not hold. */
const failing = (/** @type {Status} */ report) => report.clauses.filter((clause) => !clause.holds);

/**
 * @param {Pod[]} pods
 * @returns {Cluster}
 */
function compare(pods) {
  const reports = pods.map((pod) => pod.status).filter(Boolean);
  reports.sort((a, b) => b.consensus.term - a.consensus.term || b.consensus.appliedIndex - a.consensus.appliedIndex);
  // A member remembers its leader for a while after it has last heard from it.
  const led = reports.find((report) => report.consensus.leader && failing(report).every(({ name }) => name !== "leader known"));
  const knowing = reports.find((report) => report.members.length > 0);
  const own = ownStatus(pods);
  return {
    view: own.serving ? own : led ?? knowing ?? own,
    id: knowing?.disk.cluster,
    leader: led?.consensus.leader,
    members: knowing?.members ?? [],
    survival: [led, ...reports].find((report) => report?.survival)?.survival,
    committed: Math.max(0, ...reports.map((report) => report.consensus.committedIndex)),
  };
}

/**
 * Returns the member whose disk a pod has. A pod that does not answer is taken to have the newest disk of its ordinal.
 * @param {Pod} pod
 * @param {Cluster} cluster
 */
function memberOf({ ordinal, status }, cluster) {
  if (!status) return cluster.members.findLast((member) => ordinalOf(member.id) === ordinal);
  const counts = status.disk.cluster === cluster.id && !status.disk.lost;
  return cluster.members.find((member) => counts && member.id === status.disk.node);
}

/**
 * @param {Pod} pod
 * @param {Cluster} cluster
 */
const nameOf = (pod, cluster) => visible(pod.status?.name || memberOf(pod, cluster)?.name || shortName(pod.address));

/** Returns the name of a pod, given its address in a StatefulSet. Any other address stays whole. */
const shortName = (/** @type {string} */ address) => /^([a-z][\w-]*-\d+)\./.exec(address)?.[1] ?? address;

/**
 * @param {Pod} pod
 * @param {Cluster} cluster
 */
function role(pod, cluster) {
  const member = memberOf(pod, cluster);
  if (!member) return cluster.members.length > 0 ? "not a member" : "–";
  if (member.id === cluster.leader) return "leader";
  return member.learner ? "learner" : "voter";
}

/**
 * Returns whether a pod is on its way into a cluster that works, as in a scale-up. The problem `members_missing` tells
 * if that takes too long.
 * @param {Pod} pod
 * @param {Cluster} cluster
 */
function isArriving(pod, cluster) {
  if (!cluster.leader) return false;
  return pod.status ? pod.status.starting && !pod.status.start.hint : !memberOf(pod, cluster);
}

/**
 * Returns whether the pods that do not answer could have a leader among themselves.
 * @param {Pod[]} pods
 * @param {Cluster} cluster
 */
function mayBeCutOff(pods, cluster) {
  const voting = pods.filter((pod) => cluster.members.length === 0 || cluster.members.some(({ id, learner }) => !learner && ordinalOf(id) === pod.ordinal));
  return !cluster.leader && 2 * voting.filter((pod) => !pod.status).length > voting.length;
}

/**
 * Returns what clients can do, and the class of that text.
 * @param {Pod[]} pods
 * @param {Cluster} cluster
 */
function headline(pods, cluster) {
  const { leader, members, view } = cluster;
  const bad = (/** @type {string} */ text) => ({ text, look: "bad" });
  const isStandby = view.role === "standby" || view.role === "halted";
  if (members.length === 0 && isOpening(ownStatus(pods))) return { text: "Starting", look: "" };
  if (view.role === "demoted") return bad("Demoted: clients can neither read nor write here");
  if (view.raisedAlarms.some(({ kind, quarantine }) => kind === "CORRUPT" && !quarantine)) {
    return bad("Alarm CORRUPT: clients can neither read nor write");
  }
  const where = mayBeCutOff(pods, cluster) ? " here" : "";
  if (!leader) return bad(isStandby ? `Standby, read-only. Without a leader, it copies nothing${where}` : `Clients cannot write${where}, and ordinary reads fail`);
  if (!pods.some((pod) => pod.status?.serving)) return bad("No pod serves clients, so they can neither read nor write");
  if (view.role === "halted" || (isStandby && view.lag?.halted)) return bad("Standby, read-only. It has halted, and copies nothing");
  if (isStandby) return { text: "Standby, read-only", look: "" };
  if (view.raisedAlarms.some(({ kind }) => kind === "NOSPACE")) return bad("Out of space: clients can read and delete, but cannot write");
  if (view.role === "drill") return { text: "Open for a drill: clients can read and write", look: "warn" };
  return { text: "Clients can read and write", look: "good" };
}

/** @param {Status} report */
const isOpening = (report) => failing(report).some(({ name }) => name === "disk open");

/**
 * Returns the state of the pods in a sentence. Without a leader, it begins with the cause.
 * @param {Pod[]} pods
 * @param {Cluster} cluster
 */
function readiness(pods, cluster) {
  const ready = `${pods.filter((pod) => pod.status?.ready).length} of ${count(pods.length, "pod")} ready`;
  if (cluster.leader) {
    const leader = cluster.members.find((member) => member.id === cluster.leader);
    return `${ready}, leader: ${visible(leader?.name || cluster.leader)}`;
  }
  const own = ownStatus(pods);
  if (cluster.members.length === 0 && isOpening(own)) {
    return `${visible(own.name)} is opening its disk, so the state of the other pods is unknown.`;
  }
  const doubt = mayBeCutOff(pods, cluster) ? ` If only ${visible(own.name)} is cut off, they may still serve clients: check that first.` : "";
  const voters = cluster.members.filter((member) => !member.learner);
  const missing = voters.filter((voter) => !pods.some((pod) => pod.status && memberOf(pod, cluster) === voter));
  if (voters.length > 0 && 2 * missing.length >= voters.length) {
    const names = missing.map((voter) => visible(voter.name || voter.id)).join(", ");
    return `No majority: ${missing.length} of ${voters.length} voters ${missing.length === 1 ? "is" : "are"} missing (${names}).${doubt}`;
  }
  const silent = pods.filter((pod) => !pod.status).map((pod) => nameOf(pod, cluster));
  return silent.length > 0 ? `No leader, and no answer from ${silent.join(", ")}.${doubt}` : `No leader, ${ready}.`;
}

/**
 * Returns what a standby follows, and how far it is behind.
 * @param {Status} report
 */
function following({ role, follows, awaitsSource, lag }) {
  if (!lag || role === "demoted" || role === "drill") return "";
  if (awaitsSource) return "It has no source yet.";
  if (lag.seconds === null) return `It follows the cluster ${follows}. How far it is behind is unknown.`;
  const revisions = lag.revisions === null ? "" : ` and ${count(lag.revisions, "revision")}`;
  return `It follows the cluster ${follows}, and is ${lag.seconds} s${revisions} behind.`;
}

/**
 * Returns the use of the quota.
 * @param {Status} report
 */
const usage = ({ quota }) => (quota ? `The store uses ${size(quota.usedBytes)} of its quota of ${size(quota.quotaBytes)}.` : "");

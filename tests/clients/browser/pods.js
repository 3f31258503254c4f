// The pods page in a browser. Each scenario starts its own playground or members.
//
// SETSTONE_BIN names the program, and CHROMIUM or FIREFOX the browser. The arguments may name scenarios. Each
// successful one prints "ok NAME SECONDS". SCREENSHOTS may name a folder for pictures of the page.
'use strict';

const assert = require('node:assert');
const { execFile, spawn } = require('node:child_process');
const { randomBytes } = require('node:crypto');
const { once } = require('node:events');
const fs = require('node:fs');
const net = require('node:net');
const os = require('node:os');
const path = require('node:path');
const readline = require('node:readline');
const { promisify } = require('node:util');
const { chromium } = require('playwright-core');

const PROGRAM = process.env.SETSTONE_BIN;
// Timeout for one condition in milliseconds. It only catches a hang: one condition is a whole rollout.
const PATIENCE = 180000;
// A loopback address of this process alone, so that no other test takes a port before its member does.
const HOST = `127.0.${1 + (process.pid >> 7) % 255}.${1 + process.pid % 128}`;

let browser;
// Functions that end what the present scenario has started.
const endings = [];

function start(words) {
  const child = spawn(PROGRAM, words, { stdio: ['pipe', 'pipe', 'ignore'] });
  const ended = once(child, 'exit');
  endings.push(() => {
    child.kill('SIGTERM');
    // The second signal cuts the orderly stop short.
    child.kill('SIGINT');
    return ended;
  });
  return child;
}

const command = async (words) => (await promisify(execFile)(PROGRAM, words, { timeout: PATIENCE })).stdout;

// Starts a playground, and waits until its three pods are ready.
async function playground() {
  const folder = fs.mkdtempSync(path.join(os.tmpdir(), 'pods-'));
  endings.push(() => fs.rmSync(folder, { recursive: true }));
  const run = ['--run', path.join(folder, 'run')];
  const child = start(['playground', '--plain', '--parallel', ...run]);
  let said = '';
  for await (const line of readline.createInterface({ input: child.stdout, signal: AbortSignal.timeout(PATIENCE) })) {
    said += `${line}\n`;
    if (line.startsWith('ready:')) break;
  }
  assert.match(said, /^ready:/m);
  child.stdout.resume();
  const ask = (line) => command(['playground', ...line.split(' '), ...run]);
  const pod = async (ordinal) => JSON.parse(await ask('status --json')).pods[ordinal];
  return {
    said,
    ask,
    volumeOf: (ordinal) => path.join(/^volumes, logs +(\S+)/m.exec(said)[1], `setstone-${ordinal}`),
    pageOf: async (ordinal) => `http://${(await pod(ordinal)).address}:2381/`,
    async suspend(ordinal) {
      const { pid } = await pod(ordinal);
      process.kill(pid, 'SIGSTOP');
      let isSuspended = true;
      const resume = () => {
        if (isSuspended) process.kill(pid, 'SIGCONT');
        isSuspended = false;
      };
      endings.push(resume);
      return resume;
    },
  };
}

async function listen(server, host) {
  await once(server.listen(0, host), 'listening');
  return server.address().port;
}

// Returns different ports of `HOST`.
async function freePorts(count) {
  const servers = Array.from({ length: count }, () => net.createServer());
  const ports = await Promise.all(servers.map((server) => listen(server, HOST)));
  await Promise.all(servers.map((server) => once(server.close(), 'close')));
  return ports;
}

// Starts a relay to a port. Its answers take `delay` milliseconds. It accepts connections while `isOpen`,
// and `cut` breaks those that it has.
async function relay(target) {
  const sockets = new Set();
  const link = { delay: 0, isOpen: true };
  const server = net.createServer((near) => {
    if (!link.isOpen) return near.destroy();
    const far = net.connect(target, HOST);
    for (const [one, other] of [[near, far], [far, near]]) {
      sockets.add(one.setNoDelay());
      one.on('error', () => {}).on('close', () => other.destroy());
    }
    near.pipe(far);
    return far.on('data', (bytes) => setTimeout(() => near.write(bytes), link.delay));
  });
  link.cut = () => sockets.forEach((socket) => socket.destroy());
  link.address = `127.0.0.1:${await listen(server, '127.0.0.1')}`;
  endings.push(() => {
    server.close();
    link.cut();
  });
  return link;
}

// Starts three members, each behind a relay to its peer port, and waits until they are ready.
async function relayedMembers(flagsOf = () => []) {
  const members = [];
  const ports = await freePorts(9);
  for (const ordinal of [0, 1, 2]) {
    const [client, peer, admin] = ports.splice(0, 3);
    const member = { link: await relay(peer), endpoint: `${HOST}:${client}`, url: `http://${HOST}:${admin}/` };
    member.start = () => start([
      'serve', '--memory', '--exit-with-stdin', '--size-from=setting', `--name=m${ordinal}`, `--ordinal=${ordinal}`,
      `--peers=${members.map(({ link }) => link.address).join()}`, `--listen-client=${member.endpoint}`,
      `--listen-peer=${HOST}:${peer}`, `--listen-admin=${HOST}:${admin}`, ...flagsOf(ordinal),
    ]);
    members.push(member);
  }
  for (const member of members) member.process = member.start();
  for (const { url } of members) await ready(url);
  return members;
}

// Starts a cluster of one, and waits until it is ready.
async function single(...flags) {
  const [client, peer, admin] = (await freePorts(3)).map((port) => `${HOST}:${port}`);
  const words = ['serve', '--memory', '--exit-with-stdin', `--listen-client=${client}`, `--listen-peer=${peer}`, `--listen-admin=${admin}`, ...flags];
  const first = start(words);
  await ready(`http://${admin}/`);
  const replace = async () => {
    first.kill('SIGKILL');
    await once(first, 'exit');
    start(words);
  };
  return { endpoint: client, url: `http://${admin}/`, replace };
}

async function ready(url) {
  const deadline = AbortSignal.timeout(PATIENCE);
  while (!(await fetch(`${url}readyz`).catch(() => null))?.ok) {
    await new Promise((resolve) => { setTimeout(resolve, 100); });
    deadline.throwIfAborted();
  }
}

async function open(url) {
  const context = await browser.newContext({ viewport: { width: 1200, height: 800 } });
  const page = await context.newPage();
  const errors = [];
  page.setDefaultTimeout(PATIENCE);
  // Firefox reports its own request for an icon, which the page's policy blocks.
  page.on('pageerror', (error) => error.message.includes('/favicon.ico') || errors.push(error.stack));
  endings.push(async () => {
    await context.close();
    assert.deepStrictEqual(errors, []);
  });
  await page.goto(url);
  return page;
}

async function picture(page, name) {
  if (process.env.SCREENSHOTS) await page.screenshot({ path: path.join(process.env.SCREENSHOTS, `pods-${name}.png`) });
}

const summary = (page, pattern) => page.locator('#readiness').filter({ hasText: pattern }).waitFor();
const headline = (page, text) => page.locator('#headline').getByText(text, { exact: true }).waitFor();
const box = (page, code) => page.locator(`#notices [data-code=${code}]`);
const alarming = (page) => page.locator('#notices :is(.critical, .warning)');
const row = (page, ordinal) => page.locator('#pods tr').nth(ordinal);
const roleOf = (page, ordinal) => row(page, ordinal).locator('[data-label=Role]').textContent();
const shows = (page, ordinal, state) => row(page, ordinal).getByText(state, { exact: true }).waitFor();
const json = async (url) => (await fetch(url)).json();

async function healthy(url) {
  const page = await open(url);
  await summary(page, /^3 of 3 pods ready, leader: /);
  return page;
}

async function leaderOf(page) {
  const roles = await page.locator('[data-label=Role]').allTextContents();
  assert(roles.includes('leader'), roles.join());
  return roles.indexOf('leader');
}

const scenarios = {
  async a_slow_leader_answers() {
    const members = await relayedMembers();
    const leader = await leaderOf(await healthy(members[0].url));
    const page = await healthy(members[(leader + 1) % 3].url);
    // The relay carries only the connections that the followers open, so the leader goes on leading.
    const { link } = members[leader];
    link.isOpen = false;
    link.cut();
    await shows(page, leader, 'No answer');
    link.delay = 1200;
    link.isOpen = true;
    await row(page, leader).locator('strong', { hasText: /ready/i }).waitFor();
    await picture(page, 'slow-leader');
  },

  async nothing_stays_green_without_the_own_pod() {
    const pods = await playground();
    const page = await healthy(await pods.pageOf(2));
    const knowsNothing = async () => {
      await summary(page, 'does not answer');
      assert.strictEqual(await page.locator('.good').count(), 0);
      assert.deepStrictEqual(await page.locator('#pods td strong').allTextContents(), Array(3).fill('Unknown'));
      assert.doesNotMatch(await page.locator('body').innerText(), /leader: |survives|^Clients can/m);
      assert.deepStrictEqual(await page.locator('[data-label=Role]').allTextContents(), Array(3).fill('–'));
    };
    const resume = await pods.suspend(2);
    await knowsNothing();
    resume();
    await summary(page, /^3 of 3 pods ready/);
    // A pod is ready before it serves again.
    await page.waitForFunction(() => document.querySelectorAll('#pods .good').length === 3);
    await pods.ask('delete-pod 2');
    await knowsNothing();
    await picture(page, 'own-pod-gone');
  },

  async an_empty_pod_is_no_voter() {
    const pods = await playground();
    const page = await healthy(await pods.pageOf(0));
    // Without a leader, the empty pod cannot join.
    await pods.suspend(1);
    await pods.ask('delete-volume 2');
    await pods.ask('delete-pod 2');
    await row(page, 2).getByText(/^(blank$|joining; )/).waitFor({ state: 'attached' });
    assert.strictEqual(await roleOf(page, 2), 'not a member');
    await summary(page, 'No majority: 2 of 3 voters are missing (setstone-1, setstone-2).');
    assert.deepStrictEqual([await roleOf(page, 0), await roleOf(page, 1)], ['voter', 'voter']);
    await picture(page, 'empty');
  },

  async a_rolled_back_pod_is_no_voter() {
    const pods = await playground();
    const page = await healthy(await pods.pageOf(0));
    await pods.ask('save-volume 2');
    await pods.ask('restart 2 --wait');
    await pods.suspend(1);
    await pods.ask('rollback-volume 2');
    await row(page, 2).getByText(/^lost; /).waitFor({ state: 'attached' });
    assert.strictEqual(await roleOf(page, 2), 'not a member');
  },

  async a_new_pod_is_no_problem() {
    const [first, second, added] = await relayedMembers();
    const resize = (size) => command(['members', 'resize', size, '--endpoints', first.endpoint]);
    const page = await healthy(first.url);
    await resize('2');
    await shows(page, 2, 'learner');
    added.process.kill('SIGTERM');
    await once(added.process, 'exit');
    await summary(page, /^2 of 2 pods ready/);
    await resize('3');
    await shows(page, 2, 'Not started');
    assert.deepStrictEqual(await alarming(page).allInnerTexts(), []);
    // The new pod cannot connect, so it stays in the moment before it finds the leader.
    for (const { link } of [first, second]) link.isOpen = false;
    added.start();
    await row(page, 2).getByText(/^no leader for \d+ s$/).waitFor();
    await shows(page, 2, 'Starting');
    assert.deepStrictEqual(await alarming(page).allInnerTexts(), []);
    await picture(page, 'scale-up');
    for (const { link } of [first, second]) link.isOpen = true;
    await summary(page, /^3 of 3 pods ready/);
  },

  async a_pod_that_opens_its_disk_knows_nothing_of_the_leader() {
    const [{ url }] = await relayedMembers();
    const page = await healthy(url);
    // A small disk opens at once, so the route gives the answer of that moment.
    const own = (await json(`${url}pods`)).pods.find((pod) => pod.isAnswering);
    const clauses = [{ name: 'disk open', holds: false, detail: '' }];
    Object.assign(own.status, { ready: false, serving: false, members: [], clauses });
    own.status.consensus.leader = null;
    await page.route('**/pods', (route) => route.fulfill({ json: { pods: [own], problems: [] } }));
    await shows(page, 0, 'Not ready');
    const readiness = await page.locator('#readiness').textContent();
    assert.strictEqual(readiness, 'm0 is opening its disk, so the state of the other pods is unknown.');
  },

  async decisions_are_in_the_order_of_their_times() {
    const pods = await playground();
    const url = await pods.pageOf(0);
    const page = await healthy(url);
    // A member reports this late, as after a time without a leader.
    const { events } = await json(`${url}events`);
    const late = { number: events.at(-1).number + 1, at: events[0].at, source: 'setstone-1', text: 'reported late' };
    await page.route('**/events', (route) => route.fulfill({ json: { events: [...events, late] } }));
    await page.getByText('reported late').waitFor();
    const times = await page.locator('#events time').evaluateAll((all) => all.map((time) => time.dateTime));
    assert.deepStrictEqual(times, [...events, late].map(({ at }) => at).sort().reverse());
    // After a recovery or a restore, the same numbers belong to other decisions.
    const other = [...events, late].map((event) => ({ ...event, at: '2001-01-01T00:00:00.000Z', text: 'other' }));
    await page.route('**/events', (route) => route.fulfill({ json: { events: other } }));
    await page.getByText('reported late').waitFor({ state: 'detached' });
    assert.strictEqual(await page.locator('#events li').count(), other.length);
  },

  async a_missing_majority_is_the_headline() {
    const pods = await playground();
    const page = await healthy(await pods.pageOf(2));
    const resumes = [await pods.suspend(0), await pods.suspend(1)];
    await box(page, 'needs_operator').getByText('setstone-2: it reaches no majority').waitFor();
    assert.strictEqual(await alarming(page).count(), 1);
    await headline(page, 'Clients cannot write here, and ordinary reads fail');
    await summary(page, 'No majority: 2 of 3 voters are missing (setstone-0, setstone-1).');
    assert.strictEqual(await page.locator('.good').count(), 0);
    await picture(page, 'no-majority');
    resumes.forEach((resume) => resume());
    await summary(page, /^3 of 3 pods ready/);
    await headline(page, 'Clients can read and write');
  },

  async a_pod_that_is_cut_off_speaks_only_for_itself() {
    const members = await relayedMembers();
    const [first, , last] = members;
    await command(['move-leader', 'm0', '--endpoints', first.endpoint]);
    await command(['put', 'k', 'before', '--endpoints', first.endpoint]);
    const page = await healthy(last.url);
    last.process.kill('SIGKILL');
    await once(last.process, 'exit');
    // The others keep the connections that they have.
    for (const { link } of members) link.isOpen = false;
    last.start();
    await summary(page, /^No leader, and no answer from /);
    await command(['put', 'k', 'v', '--endpoints', first.endpoint]);
    assert.strictEqual(await page.locator('#headline').textContent(), 'Clients cannot write here, and ordinary reads fail');
    await summary(page, 'If only m2 is cut off, they may still serve clients: check that first.');
  },

  async a_standby_says_so() {
    const [primary, standby] = await Promise.all([single(), single('--initial-role=standby')]);
    const page = await open(standby.url);
    await headline(page, 'Standby, read-only');
    await page.getByText('It has no source yet.').waitFor();
    const texts = [['--endpoints', standby.endpoint], ['--admin', new URL(standby.url).host]].map((at) => command(['status', ...at]));
    assert.doesNotMatch([await page.locator('body').innerText(), ...await Promise.all(texts)].join(), /5e757|unknown (seconds|revisions)/);
    await picture(page, 'new-standby');
    start(['standby', 'follow', '--from', primary.endpoint, '--endpoints', standby.endpoint]);
    const { disk } = await json(`${primary.url}status`);
    await page.getByText(new RegExp(`^It follows the cluster ${disk.cluster.replace(/^0+/, '')}, and is \\d+ s`)).waitFor();
    await primary.replace();
    await headline(page, 'Standby, read-only. It has halted, and copies nothing');
  },

  async a_full_store_names_its_quota_and_the_cure() {
    const { endpoint, url } = await single('--quota-backend-bytes=1MiB', '--compact-near-quota=false');
    const setstone = (...words) => command([...words, '--endpoints', endpoint]);
    const page = await open(url);
    await headline(page, 'Clients can read and write');
    const body = JSON.stringify({ key: btoa('big/k'), value: randomBytes(200000).toString('base64') });
    while ((await fetch(`http://${endpoint}/v3/kv/put`, { method: 'POST', body })).ok);
    await headline(page, 'Out of space: clients can read and delete, but cannot write');
    const full = box(page, 'no_space');
    await full.getByText(/the store uses [\d.]+ [KM]iB of its quota of 1.0 MiB/).waitFor();
    assert.doesNotMatch(await page.locator('body').innerText(), /\d#\d/);
    await picture(page, 'full');

    await full.getByRole('link', { name: 'A full store' }).click();
    const section = page.getByRole('dialog').getByRole('heading', { name: 'A full store' });
    const { y } = await section.boundingBox();
    assert(y > 0 && y < page.viewportSize().height, String(y));
    await picture(page, 'manual');
    await page.keyboard.press('Escape');

    // Without TLS, most addresses have no such interface.
    await page.evaluate(() => {
      Object.defineProperty(navigator, 'clipboard', { value: undefined });
      addEventListener('copy', ({ clipboardData }) => { globalThis.copied = clipboardData.getData('text/plain'); });
    });
    for (const button of await full.getByRole('button').all()) {
      await button.click();
      const { revision } = (await json(`${url}status`)).consensus;
      const line = (await page.evaluate('globalThis.copied')).replace('PREFIX', 'big/').replace('REVISION', revision);
      await setstone(...line.split(' ').slice(1));
    }
    await headline(page, 'Clients can read and write');
    await setstone('put', 'k', 'v');
  },

  async two_zones_need_a_third() {
    const [{ url }] = await relayedMembers((ordinal) => [`--zone=${'aba'[ordinal]}`]);
    const page = await healthy(url);
    await box(page, 'quorum_in_one_location').getByText('Next step: add a third zone for m2, or accept the risk').waitFor();
    await page.getByText('survives the loss of 1 member, but not of every zone').waitFor();
    assert.deepStrictEqual(await alarming(page).evaluateAll((all) => all.map((one) => one.className)), ['notice warning']);
    await picture(page, 'two-zones');
  },

  async swapped_volumes_are_to_be_swapped_back() {
    const pods = await playground();
    const url = await pods.pageOf(0);
    const page = await healthy(url);
    await pods.ask('swap-volumes 1 2');
    await box(page, 'needs_operator').getByText('Next step: swap the volumes of setstone-1 and setstone-2 back').waitFor();
    await page.waitForFunction(() => document.querySelectorAll('#notices .step').length === 1);
    assert.doesNotMatch(JSON.stringify(await json(`${url}pods`)), /setstone recover/);
    await picture(page, 'swapped');
    await pods.ask('swap-volumes 1 2');
    await summary(page, /^3 of 3 pods ready/);
  },

  async a_recovery_is_a_decision() {
    const pods = await playground();
    const page = await healthy(/^pods page +(\S+)$/m.exec(pods.said)[1]);
    await pods.ask('delete-volume 1');
    await pods.ask('delete-volume 2');
    await pods.ask('delete-pods');
    const advice = await box(page, 'needs_operator').locator('code', { hasText: 'setstone recover --cluster' }).first().textContent();
    await picture(page, 'recover');
    await command([...advice.split(' -- setstone ')[1].split(' '), '--data-dir', pods.volumeOf(0)]);
    await summary(page, /^3 of 3 pods ready/);
    await page.getByRole('log').getByText(/^recovered with setstone recover/).waitFor();
    await picture(page, 'recovered');
  },

  async a_scale_up_shows_no_warning() {
    const pods = await playground();
    const page = await healthy(await pods.pageOf(0));
    await page.getByText('The cluster survives the loss of 1 member, 1 node or 1 zone.').waitFor();
    await page.evaluate(() => {
      globalThis.seen = [];
      const note = () => document.querySelectorAll('#notices :is(.critical, .warning)').forEach((one) => globalThis.seen.push(one.innerText));
      new MutationObserver(note).observe(document.getElementById('notices'), { childList: true });
    });
    await pods.ask('scale 5 --wait');
    await page.getByText('The cluster survives the loss of 2 members, 2 nodes or 1 zone.').waitFor();
    assert.deepStrictEqual(await page.evaluate('globalThis.seen'), []);
    await page.getByRole('log').getByText('replicas changed from 3 to 5').waitFor();
    await pods.ask('delete-volume 4');
    await pods.ask('delete-pod 4');
    await page.getByRole('log').getByText(/^setstone-4 rejoined with a new disk( in [\d.]+ s)?; 5 voters$/).waitFor();
    assert.doesNotMatch(await page.getByRole('log').innerText(), /\d#\d/);
    await summary(page, /^5 of 5 pods ready/);
    await picture(page, 'five');
  },

  async the_playground_prints_an_address_that_outlives_its_pods() {
    const pods = await playground();
    const url = /^pods page +(\S+)$/m.exec(pods.said)?.[1];
    assert(url, pods.said);
    assert((await pods.ask('status')).includes(url));
    const page = await healthy(url);
    await pods.ask('restart --rolling --wait');
    await page.getByRole('log').getByRole('listitem').filter({ hasText: /setstone-0restarted$/ }).waitFor();
    await summary(page, /^3 of 3 pods ready/);
    await picture(page, 'playground');
    const keys = await open(/^keys page +(\S+)$/m.exec(pods.said)[1]);
    assert.match(await keys.title(), /keys/i);
  },
};

async function run(name) {
  const begin = process.hrtime.bigint();
  try {
    await scenarios[name]();
  } catch (error) {
    for (const page of browser.contexts().flatMap((context) => context.pages())) {
      console.error(`${name}: ${page.url()} shows:\n${await page.locator('body').innerText()}`);
    }
    throw error;
  } finally {
    const failures = [];
    for (const end of endings.splice(0).reverse()) await Promise.resolve().then(end).catch((error) => failures.push(error));
    assert.deepStrictEqual(failures, []);
  }
  console.log(`ok ${name} ${(Number(process.hrtime.bigint() - begin) / 1e9).toFixed(2)}`);
}

(async () => {
  const names = process.argv.length > 2 ? process.argv.slice(2) : Object.keys(scenarios);
  const { CHROMIUM, FIREFOX } = process.env;
  browser = await (FIREFOX
    ? require('playwright-for-firefox').firefox.launch({ channel: 'moz-firefox', executablePath: FIREFOX })
    : chromium.launch({ executablePath: CHROMIUM, args: ['--no-sandbox'] }));
  try {
    for (const name of names) await run(name);
  } finally {
    await browser.close();
  }
  console.log(`done ${names.length}`);
})().catch((error) => {
  console.error(error);
  process.exit(1);
});

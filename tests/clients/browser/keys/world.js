// What a scenario works with: a member, a proxy, the browser's tabs, and another client of the store.
'use strict';

const assert = require('node:assert');
const { spawn } = require('node:child_process');
const { once } = require('node:events');
const fs = require('node:fs');
const os = require('node:os');
const path = require('node:path');
const readline = require('node:readline');
const { setTimeout: pause } = require('node:timers/promises');
const { Proxy } = require('./proxy');

/** Timeout for one condition in milliseconds. It only catches a hang. */
const PATIENCE = Number(process.env.KEYS_PATIENCE ?? 90000);

const base64 = (data) => Buffer.from(data).toString('base64');

/** Waits until `read` returns the expected value. */
async function until(read, expected = true) {
  const deadline = performance.now() + PATIENCE;
  for (; ; await pause(20)) {
    try {
      return assert.deepStrictEqual(await read(), expected);
    } catch (error) {
      if (performance.now() > deadline) throw error;
    }
  }
}

/** A member, by default a cluster of one, and a client that calls it as a program does. */
class Member {
  folder = fs.mkdtempSync(path.join(os.tmpdir(), 'setstone-browser-'));
  address = null;
  #process = null;
  #token = null;

  async start(...options) {
    const unnamed = ['client', 'peer', 'admin'].filter((port) => !options.some((flag) => flag.startsWith(`--listen-${port}`)));
    const ports = unnamed.map((port) => `--listen-${port}=127.0.0.1:0`);
    const flags = [`--data-dir=${this.folder}/data`, '--log-format=json', '--bcrypt-cost=4', ...ports, ...options];
    this.#process = spawn(process.env.SETSTONE_BIN, ['serve', '--exit-with-stdin', ...flags], { stdio: ['pipe', 'ignore', 'pipe'] });
    this.address = await new Promise((resolve, reject) => {
      const log = [];
      this.#process.on('close', () => reject(new Error(`the member has ended:\n${log.join('\n')}`)));
      readline.createInterface(this.#process.stderr).on('line', (line) => {
        if (line.includes('"message":"listening"')) resolve(JSON.parse(line).client);
        log.push(line);
      });
    });
    await until(async () => (await fetch(`http://${this.address}/health`)).ok);
    if (this.#token) await this.#logIn();
  }

  /** Starts again with an empty disk. */
  async reset(...options) {
    await this.kill();
    fs.rmSync(`${this.folder}/data`, { recursive: true, force: true });
    await this.start(...options);
  }

  async kill() {
    if (this.#process?.kill('SIGKILL')) await once(this.#process, 'exit');
    this.#process = null;
  }

  async call(name, message) {
    const headers = this.#token ? { authorization: this.#token } : {};
    const response = await fetch(`http://${this.address}/v3/${name}`, { method: 'POST', headers, body: JSON.stringify(message) });
    const answer = await response.json();
    assert(response.ok, `${name}: ${JSON.stringify(answer)}`);
    return answer;
  }

  /** Returns the revision. */
  async put(key, value = '', lease = 0) {
    return (await this.call('kv/put', { key: base64(key), value: base64(value), lease })).header.revision;
  }

  async putMany(keys, value = '') {
    for (let first = 0; first < keys.length; first += 125) {
      const puts = keys.slice(first, first + 125).map((key) => ({ request_put: { key: base64(key), value: base64(value) } }));
      await this.call('kv/txn', { success: puts });
    }
  }

  /** Returns the revision. */
  async delete(key, end = '') {
    return (await this.call('kv/deleterange', { key: base64(key), range_end: base64(end) })).header.revision;
  }

  /** Returns `{ value, version, lease }`, where the value has one character for each byte, or null. */
  async get(key) {
    const [pair] = (await this.call('kv/range', { key: base64(key) })).kvs ?? [];
    return pair ? { value: atob(pair.value ?? ''), version: Number(pair.version), lease: pair.lease ?? null } : null;
  }

  async leases() {
    return ((await this.call('lease/leases', {})).leases ?? []).map(({ ID }) => ID);
  }

  /** Enables authentication. Each user has its name as password, and a role of that name with these `[key, end, type]`. */
  async addUsers(users) {
    for (const [name, ranges] of Object.entries({ root: [], ...users })) {
      await this.call('auth/user/add', { name, password: name });
      await this.call('auth/role/add', { name });
      await this.call('auth/user/grant', { user: name, role: name });
      for (const range of ranges) await this.permit(name, range);
    }
    await this.call('auth/enable', {});
    await this.#logIn();
  }

  permit(name, [key, end = '', permType = 'READWRITE']) {
    return this.call('auth/role/grant', { name, perm: { permType, key: base64(key), range_end: base64(end) } });
  }

  /** Ends the user's tokens, as their expiry does, by setting the same password. */
  endLogin(name) {
    return this.call('auth/user/changepw', { name, password: name });
  }

  async #logIn() {
    this.#token = (await this.call('auth/authenticate', { name: 'root', password: 'root' })).token;
  }
}

/** A tab with the keys page. */
class Tab {
  constructor(page) {
    this.page = page;
    this.field = page.getByRole('textbox', { name: 'Value' });
    this.name = page.getByRole('textbox', { name: 'Key', exact: true });
    this.ttl = page.getByRole('textbox', { name: 'TTL' });
  }

  item = (name) => this.page.getByRole('treeitem', { name, exact: true });
  button = (name) => this.page.getByRole('button', { name, exact: true });
  radio = (name) => this.page.getByRole('radio', { name });
  press = (name) => this.button(name).click();
  says = (text) => this.page.getByText(text).filter({ visible: true }).first().waitFor();
  isLive = () => this.page.locator('#link.live').waitFor();
  omits = (text) => until(() => this.page.getByText(text).filter({ visible: true }).count(), 0);
  shows = (text) => this.page.locator('#value').filter({ visible: true }).getByText(text, { exact: true }).waitFor();

  /** Waits until the visible elements have these texts. */
  lists = (selector, texts) => until(() => this.page.locator(selector).filter({ visible: true }).allTextContents(), texts);
  hasTree = (...names) => until(() => this.page.getByRole('treeitem').evaluateAll((all) => all.map((item) => item.ariaLabel)), names);
  hasMatches = (...keys) => this.lists('#found li', keys);
  hasHistory = (...rows) => this.lists('#history .what', rows.map(([revision, what]) => `Revision ${revision}: ${what}`));

  link = (name) => this.page.getByRole('link', { name, exact: true });
  isAt = (place) => until(() => this.page.evaluate('location.hash'), place);

  /** Presses a button, and returns what it has copied. */
  async copied(name) {
    await this.page.evaluate(() => {
      navigator.clipboard.writeText = async (text) => { globalThis.copied = text; };
    });
    await this.press(name);
    return this.page.evaluate('globalThis.copied');
  }

  async edit(text) {
    await this.press('Edit');
    await this.field.fill(text);
  }

  /** Sends only the second click of a double click, as if the first had hit another element in this place. */
  async secondClick(element) {
    await element.hover();
    await this.page.mouse.down({ clickCount: 2 });
    await this.page.mouse.up({ clickCount: 2 });
  }

  async find(text) {
    await this.page.getByRole('searchbox').fill(text);
    await this.page.keyboard.press('Enter');
  }

  async logIn(name, password = name) {
    await this.page.getByLabel('User').fill(name);
    await this.page.getByLabel('Password').fill(password);
    await this.press('Log in');
  }

  /** Runs an action that must ask a question, and accepts or dismisses it. */
  async answering(answer, action, type = 'confirm') {
    const asked = this.page.waitForEvent('dialog').then((dialog) => {
      assert.strictEqual(dialog.type(), type);
      return dialog[answer]();
    });
    await Promise.all([asked, action()]);
  }

  /** Returns all that the tab holds, including hidden elements and the contents of fields. */
  everything() {
    return this.page.evaluate(() => {
      const fields = [...document.querySelectorAll('input, textarea')].map((field) => field.value);
      return [document.title, location.href, document.body.firstElementChild.textContent, document.querySelector('main').outerHTML, ...fields].join();
    });
  }

  /** A browser without a window shows all its tabs, so this takes the place of a switch between them. */
  setHidden(isHidden) {
    return this.page.evaluate((value) => {
      Object.defineProperty(document, 'hidden', { value, configurable: true });
      document.dispatchEvent(new Event('visibilitychange'));
    }, isHidden);
  }
}

class World {
  member = new Member();
  proxy = new Proxy(this.member, PATIENCE);
  /** How the proxy listens. A scenario may change it before its first tab. */
  front = { tls: /tls/.test(process.env.KEYS_PROXY), upgrades: !/no-upgrade/.test(process.env.KEYS_PROXY) };
  url = null;
  #others = [];
  #faults = [];
  #browser;
  #context;
  #name;

  constructor(browser, name) {
    this.#browser = browser;
    this.#name = name;
  }

  async run(scenario) {
    const options = { viewport: { width: 1200, height: 800 }, ignoreHTTPSErrors: true };
    [this.#context] = await Promise.all([this.#browser.newContext(options), this.member.start()]);
    this.#context.setDefaultTimeout(PATIENCE);
    await scenario(this);
    await this.picture(this.#name);
    assert.deepStrictEqual(this.#faults, []);
  }

  /** Returns a further member, which is not started yet. */
  another = () => this.#others[this.#others.push(new Member()) - 1];

  /** Opens a tab, at a key if one is given. */
  open = async (key) => {
    this.url ??= await this.proxy.listen(this.front);
    const page = await this.#context.newPage();
    // Firefox reports as errors its own request for an icon, which the policy blocks, and a failed websocket.
    const note = (text) => /\/favicon\.ico|connection to .*wss?:/.test(text) || this.#faults.push(text);
    page.on('pageerror', (error) => note(`${error.message}\n${error.stack}`));
    page.on('console', (message) => /Content.Security.Policy|Trusted/.test(message.text()) && note(message.text()));
    await page.goto(this.url + (key ? `#key=${key}` : ''));
    return new Tab(page);
  };

  picture = async (name) => {
    if (process.env.SCREENSHOTS) await this.#context.pages().at(-1).screenshot({ path: path.join(process.env.SCREENSHOTS, `keys-${name}.png`) });
  };

  /** Returns what the last tab says, for the report of a failure. */
  async describe() {
    const text = await this.#context?.pages().at(-1)?.locator('body').innerText({ timeout: 1000 }).catch(String);
    return [...this.#faults, `The page says: ${JSON.stringify(text?.slice(0, 1000))}`].join('\n');
  }

  async close() {
    await this.#context?.close();
    this.proxy.close();
    for (const member of [this.member, ...this.#others]) {
      await member.kill();
      fs.rmSync(member.folder, { recursive: true });
    }
  }
}

/** Returns names with these numbers, in the order of keys. */
const numbered = (prefix, count) => Array.from({ length: count }, (_, number) => prefix + String(number).padStart(4, '0'));

module.exports = { World, base64, numbered, until };

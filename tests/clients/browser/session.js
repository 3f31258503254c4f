// A session of Chromium with the web pages of a cluster of three, whose leader is killed and restarted meanwhile.
//
// ENDPOINTS lists the members, CONTROL names the server that kills and restarts them, CHROMIUM the browser. Each
// successful scenario prints "ok NAME SECONDS". SCREENSHOTS may name a folder for pictures of the pages.
'use strict';

const assert = require('node:assert');
const net = require('node:net');
const path = require('node:path');
const { chromium } = require('playwright-core');

const hosts = process.env.ENDPOINTS.split(',');
// Timeout for one condition in milliseconds. It may span an election.
const PATIENCE = 20000;
const adminOf = (endpoint) => `http://${endpoint.replace(/:\d+$/, ':2381')}/`;

async function control(ask) {
  const [host, port] = process.env.CONTROL.split(':');
  const socket = net.connect(Number(port), host);
  socket.write(`${ask}\n`);
  let answer = '';
  for await (const piece of socket) answer += piece;
  return answer.trim();
}

const base64 = (data) => Buffer.from(data).toString('base64');

// Makes a call as a program does.
async function call(name, message, headers = {}) {
  const response = await fetch(`http://${hosts[0]}/v3/${name}`, { method: 'POST', headers, body: JSON.stringify(message) });
  const answer = await response.json();
  assert(response.ok, `${name}: ${JSON.stringify(answer)}`);
  return answer;
}

const put = (key, value) => call('kv/put', { key: base64(key), value: base64(value) });

async function valueOf(key) {
  const { kvs } = await call('kv/range', { key: base64(key) });
  return kvs ? Buffer.from(kvs[0].value ?? '', 'base64') : null;
}

let browser;

// Opens a page, which must log nothing: a violation of its policy would be an error in the log.
async function open(url, options = {}) {
  const context = await browser.newContext({ viewport: { width: 1200, height: 800 }, ...options });
  const page = await context.newPage();
  page.setDefaultTimeout(PATIENCE);
  page.faults = [];
  page.on('pageerror', (error) => page.faults.push(error.stack));
  page.on('console', (message) => page.faults.push(message.text()));
  await page.goto(url);
  return page;
}

async function close(page, name) {
  if (process.env.SCREENSHOTS) {
    await page.screenshot({ path: path.join(process.env.SCREENSHOTS, `${name}.png`), fullPage: true });
  }
  assert.deepStrictEqual(page.faults, []);
  await page.context().close();
}

// Opens the page with the keys, and the folders to one of them.
async function openKeys(folders = []) {
  const page = await open(`http://${hosts[0]}/`);
  for (const name of folders) {
    await item(page, name).focus();
    await page.keyboard.press('ArrowRight');
  }
  return page;
}

const item = (page, name) => page.getByRole('treeitem', { name, exact: true });
const button = (page, name) => page.getByRole('button', { name, exact: true });
const shows = (page, text) => page.locator('#value').getByText(text, { exact: true }).waitFor();

const heading = (page, name) => page.getByRole('heading', { name, exact: true }).waitFor();
const field = (page) => page.getByRole('textbox', { name: 'Value' });

// Runs an action that must ask a question of this type, and accepts or dismisses it.
async function answering(page, type, answer, action) {
  const asked = page.waitForEvent('dialog').then((dialog) => {
    assert.strictEqual(dialog.type(), type);
    return dialog[answer]();
  });
  await Promise.all([asked, action()]);
}

// Returns the words of the table that stand on two lines.
const brokenWords = (page) => page.evaluate(() => {
  const [texts, broken] = [document.createTreeWalker(document.querySelector('table'), NodeFilter.SHOW_TEXT), []];
  while (texts.nextNode()) {
    for (const { 0: word, index } of texts.currentNode.data.matchAll(/\w+/g)) {
      const range = document.createRange();
      range.setStart(texts.currentNode, index);
      range.setEnd(texts.currentNode, index + word.length);
      const lines = new Set([...range.getClientRects()].filter(({ width }) => width > 0).map(({ top }) => top));
      if (lines.size > 1 && texts.currentNode.parentElement.checkVisibility()) broken.push(word);
    }
  }
  return broken;
});

const scenarios = {
  async pods() {
    const page = await open(adminOf(hosts[0]));
    await page.getByText('3 of 3 pods ready').waitFor();
    const rows = page.getByRole('row').filter({ has: page.getByRole('rowheader') });
    assert.strictEqual(await rows.count(), 3);
    assert.strictEqual(await page.getByRole('cell', { name: 'leader', exact: true }).count(), 1);
    await page.getByText(/^May still fail: members 1,/).waitFor();
    assert((await page.getByRole('log').getByRole('listitem').count()) > 0);
    await close(page, 'pods');
  },

  async pods_without_a_quorum() {
    const killed = [await control('kill-leader'), await control('kill-leader')];
    const page = await open(adminOf(hosts.find((host) => !killed.includes(host))));
    await page.getByText('it knows no leader').waitFor();
    await page.getByRole('cell', { name: /^No answer/ }).nth(1).waitFor();
    await page.getByText('leader known').first().waitFor();
    assert.deepStrictEqual(await brokenWords(page), []);
    const keys = await open(`http://${hosts.find((host) => !killed.includes(host))}/`);
    await keys.getByText('The keys shown may be old').waitFor();
    if (process.env.SCREENSHOTS) {
      await page.screenshot({ path: path.join(process.env.SCREENSHOTS, 'pods-in-an-outage.png') });
      await keys.screenshot({ path: path.join(process.env.SCREENSHOTS, 'keys-in-an-outage.png') });
    }
    assert.strictEqual(await control('restart'), 'ok');
    await keys.locator('#outage').waitFor({ state: 'hidden' });
    await keys.context().close();
    await page.getByText('3 of 3 pods ready').waitFor();
    await close(page, 'pods-without-a-quorum');
  },

  async text_stays_text() {
    const hostile = '<img src=x onerror=alert(1)>"\'\u202e\n';
    await put(`text/${hostile}`, hostile);
    const page = await openKeys(['text/']);
    await item(page, '<img src=x onerror=alert(1)>"\'\\u202e\\n').click();
    await shows(page, '<img src=x onerror=alert(1)>"\'\\u202e');
    assert.strictEqual(await page.locator('img').count(), 0);
    await close(page, 'keys-text');
  },

  async bytes_survive_the_editor() {
    const key = Buffer.from([0x62, 0x2f, 0xff, 0x00]);
    await put(key, Buffer.from([0, 0xfe, 13, 10]));
    await put('b/lines', 'a\r\nb');
    const page = await openKeys(['b/']);
    for (const [name, before, after, expected] of [
      ['\\xff\\x00', '00 fe 0d 0a', '00 fe 0d 0a 41', [0, 0xfe, 13, 10, 0x41]],
      ['lines', '61 0d 0a 62', '61 0d 0a 63', [0x61, 13, 10, 0x63]],
    ]) {
      await item(page, name).click();
      await page.getByRole('heading', { name: `b/${name}`, exact: true }).waitFor();
      await button(page, 'Edit').click();
      assert.strictEqual(await field(page).inputValue(), before);
      await field(page).fill(after);
      await button(page, 'Save').click();
      await button(page, 'Edit').waitFor();
      assert.deepStrictEqual([...(await valueOf(name === 'lines' ? 'b/lines' : key))], expected);
    }
    await close(page, 'keys-bytes');
  },

  async changes_appear_and_are_not_overwritten() {
    await put('live/a', '{"n":12345678901234567890}');
    const page = await openKeys(['live/']);
    await item(page, 'a').click();
    await page.locator('#value').getByText('"n": 12345678901234567890').waitFor();
    await put('live/a', 'two');
    await shows(page, 'two');
    await put('live/b', 'x');
    await item(page, 'b').waitFor();
    await button(page, 'Edit').click();
    await put('live/a', 'three');
    await page.getByText('The key has changed since you opened it.').waitFor();
    await page.getByRole('textbox', { name: 'Value' }).fill('mine');
    await button(page, 'Save').click();
    await page.getByText('Not saved').waitFor();
    assert.strictEqual(String(await valueOf('live/a')), 'three');
    await button(page, 'Save').click();
    await shows(page, 'mine');
    await button(page, 'Show older revisions').click();
    await page.getByText('These are all revisions').waitFor();
    assert.strictEqual(await page.locator('#history li').count(), 4);
    page.on('dialog', (dialog) => dialog.accept());
    await button(page, 'Delete').click();
    await item(page, 'a').waitFor({ state: 'detached' });
    assert.strictEqual(await valueOf('live/a'), null);
    await close(page, 'keys-live');
  },

  async every_key_has_a_url() {
    const odd = Buffer.concat([Buffer.from('url/in/%41 #?&+'), Buffer.from([0, 10, 0xff])]);
    const oddName = '%41 #?&+\\x00\\x0a\\xff';
    await put(odd, 'odd');
    await put('url/grün', 'green');
    const page = await openKeys(['url/', 'in/']);
    await item(page, oddName).click();
    await shows(page, 'odd');
    assert.strictEqual(new URL(page.url()).hash, '#key=url/in/%2541%20%23%3F%26%2B%00%0A%FF');
    await page.reload();
    await shows(page, 'odd');
    await page.getByRole('treeitem', { name: oddName, selected: true }).waitFor();
    await item(page, 'grün').click();
    await shows(page, 'green');
    await page.goBack();
    await shows(page, 'odd');
    await page.goBack();
    await page.locator('#entry').waitFor({ state: 'hidden' });
    await page.goForward();
    await shows(page, 'odd');
    await page.goto(`http://${hosts[0]}/#key=url/grün`);
    await shows(page, 'green');
    await page.goto(`http://${hosts[0]}/#key=url/100%`);
    await heading(page, 'url/100%');
    await page.getByText('There is no such key.').waitFor();
    await button(page, 'New key').click();
    await page.getByRole('textbox', { name: 'Key', exact: true }).fill('url/new');
    await field(page).fill('fresh');
    await button(page, 'Save').click();
    await shows(page, 'fresh');
    await page.reload();
    await shows(page, 'fresh');
    await close(page, 'keys-urls');
  },

  async an_edit_is_dropped_only_after_a_question() {
    for (const name of ['a', 'b']) await put(`edit/${name}`, `value of ${name}`);
    const page = await openKeys(['edit/']);
    // An editor without changes asks nothing. A question would be dismissed, and the key would stay.
    await item(page, 'b').click();
    await button(page, 'Edit').click();
    await item(page, 'a').click();
    await shows(page, 'value of a');
    await button(page, 'Edit').click();
    await field(page).fill('mine');
    for (const [type, leave] of [
      ['confirm', () => item(page, 'b').click()],
      ['confirm', () => button(page, 'New key').click()],
      ['confirm', () => page.evaluate('history.back()')],
      ['confirm', () => page.evaluate('location.hash = "#key=edit/b"')],
      ['beforeunload', () => page.evaluate('setTimeout(() => location.reload())')],
    ]) {
      await answering(page, type, 'dismiss', leave);
      await page.waitForFunction(() => globalThis.location.hash === '#key=edit/a');
      assert.strictEqual(await field(page).inputValue(), 'mine');
    }
    await answering(page, 'confirm', 'accept', () => page.evaluate('history.back()'));
    await shows(page, 'value of b');
    assert.strictEqual(String(await valueOf('edit/a')), 'value of a');
    await close(page, 'keys-edit');
  },

  async keys_are_found_and_read_page_by_page() {
    for (let first = 0; first < 3000; first += 100) {
      const puts = Array.from({ length: 100 }, (_, n) => ({ key: base64(`many/${first + n}`), value: '' }));
      await call('kv/txn', { success: puts.map((request_put) => ({ request_put })) });
    }
    const page = await openKeys(['many/']);
    await item(page, 'Show more …').waitFor();
    const shown = await page.getByRole('treeitem').count();
    assert(shown < 1000, `${shown} items at once`);
    await page.getByRole('searchbox').fill('/2999');
    await page.keyboard.press('Enter');
    await button(page, 'many/2999').click();
    await page.getByRole('heading', { name: 'many/2999' }).waitFor();
    await close(page, 'keys-many');
  },

  async a_standby_shows_its_own_copy() {
    await put('copied', 'older');
    await put('copied', 'newer');
    const page = await openKeys();
    // This cluster is a primary, so the browser gets the refusal of a standby in its place.
    const json = { code: 9, message: 'etcdserver: this cluster is a standby; accept old data with --serializable' };
    await page.route('**/kv/range', (route) => (
      route.request().postDataJSON().serializable ? route.continue() : route.fulfill({ status: 400, json })
    ));
    await item(page, 'copied').click();
    await shows(page, 'newer');
    await page.getByText('This cluster is a standby.').waitFor();
    await button(page, 'Show older revisions').click();
    await page.locator('#history li').nth(1).waitFor();
    page.faults = page.faults.filter((fault) => !fault.includes('status of 400'));
    await close(page, 'keys-standby');
  },

  async usage_opens_folder_by_folder() {
    await put('full/<b>large</b>/1', 'x'.repeat(2000));
    await put('full/<b>large</b>/1', 'x');
    const page = await openKeys();
    const usage = page.locator('#usage');
    await usage.getByText('What fills the store').click();
    await usage.getByText('full/', { exact: true }).click();
    const row = usage.locator('summary', { hasText: '<b>large</' });
    await row.getByText(/^1 key, .* live, 2.* history$/).waitFor();
    const [live, history] = await Promise.all(['.live', '.history'].map((part) => row.locator(part).boundingBox()));
    assert(history.width > 10 * live.width, `${history.width} and ${live.width}`);
    await close(page, 'keys-usage');
  },

  async users_log_in() {
    await call('auth/user/add', { name: 'root', password: 'r' });
    await call('auth/user/add', { name: 'ann', password: 'a' });
    for (const name of ['root', 'some']) await call('auth/role/add', { name });
    const perm = { permType: 'READ', key: base64('live/'), range_end: base64('live0') };
    await call('auth/role/grant', { name: 'some', perm });
    await call('auth/user/grant', { user: 'root', role: 'root' });
    await call('auth/user/grant', { user: 'ann', role: 'some' });
    await call('auth/enable', {});
    const page = await open(`http://${hosts[0]}/`);
    const login = async (name, password) => {
      await page.getByLabel('User').fill(name);
      await page.getByLabel('Password').fill(password);
      await button(page, 'Log in').click();
    };
    await login('ann', 'wrong');
    await page.getByText('authentication failed').waitFor();
    await login('ann', 'a');
    await item(page, 'live/*').focus();
    await page.keyboard.press('ArrowRight');
    await item(page, 'b').click();
    await shows(page, 'x');
    await button(page, 'Log out').click();
    await login('root', 'r');
    await item(page, 'many/').waitFor();
    await shows(page, 'x');
    // A change of the password ends the token. The edit outlasts the new login.
    await button(page, 'Edit').click();
    await field(page).fill('mine');
    const first = await call('auth/authenticate', { name: 'root', password: 'r' });
    await call('auth/user/changepw', { name: 'root', password: 's' }, { authorization: first.token });
    await Promise.all([page.waitForResponse('**/kv/txn'), page.locator('#editor').evaluate((form) => form.requestSubmit())]);
    await login('root', 's');
    await button(page, 'Save').click();
    await shows(page, 'mine');
    const { token } = await call('auth/authenticate', { name: 'root', password: 's' });
    await call('auth/disable', {}, { authorization: token });
    // The refusals before the login are in the log of the browser.
    page.faults = page.faults.filter((fault) => !fault.includes('status of 40'));
    await close(page, 'keys-users');
  },
};

(async () => {
  browser = await chromium.launch({ executablePath: process.env.CHROMIUM, args: ['--no-sandbox'] });
  try {
    for (const [name, scenario] of Object.entries(scenarios)) {
      const begin = process.hrtime.bigint();
      await scenario();
      console.log(`ok ${name} ${(Number(process.hrtime.bigint() - begin) / 1e9).toFixed(2)}`);
    }
  } finally {
    await browser.close();
  }
  console.log(`done ${Object.keys(scenarios).length}`);
})().catch((error) => {
  console.error(error);
  process.exit(1);
});

// A session of Chromium with the web pages of a cluster of three, whose leader is killed and restarted meanwhile.
//
// The keys page's other scenarios are in `keys`.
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

// Makes a call as a program does.
async function call(host, name, message) {
  const response = await fetch(`http://${host}/v3/${name}`, { method: 'POST', body: JSON.stringify(message) });
  assert(response.ok, `${name}: ${await response.text()}`);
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
    await page.getByText(/^The cluster survives the loss of 1 member/).waitFor();
    assert((await page.getByRole('log').getByRole('listitem').count()) > 0);
    await close(page, 'pods');
  },

  async pods_without_a_quorum() {
    await call(hosts[0], 'kv/put', { key: btoa('k'), value: btoa('own copy') });
    // After a linearizable read, a member has the key.
    for (const host of hosts) await call(host, 'kv/range', { key: btoa('k') });
    const killed = [await control('kill-leader'), await control('kill-leader')];
    const page = await open(adminOf(hosts.find((host) => !killed.includes(host))));
    await page.getByText('Clients cannot write').waitFor();
    await page.getByRole('cell', { name: /^No answer/ }).nth(1).waitFor();
    await page.getByText(/^no leader for \d+ s/).first().waitFor();
    assert.deepStrictEqual(await brokenWords(page), []);
    const keys = await open(`http://${hosts.find((host) => !killed.includes(host))}/#key=k`);
    await keys.getByText('The keys shown may be old').waitFor();
    await keys.getByText('No leader answers').waitFor();
    await keys.locator('#value').getByText('own copy').waitFor();
    if (process.env.SCREENSHOTS) {
      await page.screenshot({ path: path.join(process.env.SCREENSHOTS, 'pods-in-an-outage.png') });
      await keys.screenshot({ path: path.join(process.env.SCREENSHOTS, 'keys-in-an-outage.png') });
    }
    assert.strictEqual(await control('restart'), 'ok');
    await keys.locator('#outage').waitFor({ state: 'hidden' });
    await keys.getByText('No leader answers').waitFor({ state: 'hidden' });
    await keys.context().close();
    await page.getByText('3 of 3 pods ready').waitFor();
    await close(page, 'pods-without-a-quorum');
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

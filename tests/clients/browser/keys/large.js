// The page with a million keys and 1,000 writes a second. Prints its times, which no assertion judges.
'use strict';

const assert = require('node:assert');
const { spawn } = require('node:child_process');
const { once } = require('node:events');
const { numbered, until } = require('./world');

const FOLDERS = 100;
const KEYS_OF_A_FOLDER = 10000;
const RATE = 1000;

async function timed(name, action) {
  const begin = performance.now();
  const result = await action();
  console.log(`${name}: ${Math.round(performance.now() - begin)} ms`);
  return result;
}

module.exports = {
  async large_store({ member, open }) {
    const folders = numbered('registry/', FOLDERS);
    for (let first = 0; first < FOLDERS; first += 10) {
      const some = folders.slice(first, first + 10);
      await Promise.all(some.map((folder) => member.putMany(numbered(`${folder}/`, KEYS_OF_A_FOLDER), 'x'.repeat(100))));
    }
    const revision = async () => Number((await member.call('kv/range', { key: 'AA==' })).header.revision);
    const flags = [`--endpoints=${member.address}`, `--rate=${RATE}`, '--duration=20m', '--key-prefix=load/', '--keep'];
    const load = spawn(process.env.SETSTONE_BIN, ['bench', 'put', ...flags], { stdio: 'ignore' });
    try {
      const idle = await revision();
      await until(async () => await revision() > idle + RATE);
      const first = { revision: await revision(), time: performance.now() };
      const tab = await open();
      const { page } = tab;
      // A selector by role would take longer than the page.
      const row = (name) => page.locator(`[role=treeitem][aria-label="${name}"]`).first();
      await row('registry/').waitFor();
      for (let number = 0; number < 5; number += 1) {
        await page.reload({ waitUntil: 'commit' });
        const shown = await page.waitForFunction(() => document.querySelector('[aria-label="registry/"]') && performance.now());
        console.log(`the page opens: ${Math.round(await shown.jsonValue())} ms`);
      }
      await page.evaluate(() => {
        globalThis.longest = 0;
        new PerformanceObserver((tasks) => {
          globalThis.longest = Math.max(globalThis.longest, ...tasks.getEntries().map((task) => task.duration));
        }).observe({ type: 'longtask' });
      });
      const click = (name, next) => row(name).click().then(() => next.waitFor());
      await timed(`a folder of ${FOLDERS} large folders`, () => click('registry/', row('0099/')));
      await timed(`a folder of ${KEYS_OF_A_FOLDER} keys`, () => click('0050/', row('0199')));
      await timed('the folder under load', () => click('load/', page.locator('#tree .more').nth(1)));
      await timed('a key', () => click('0007', page.locator('#value')));
      await page.locator('#actions button').first().click();
      await page.locator('#edited').fill('mine');
      await timed('Save', () => page.locator('#editor .primary').click().then(() => tab.shows('mine')));
      await timed("another client's change", () => member.put('registry/0050/0007', 'theirs').then(() => tab.shows('theirs')));
      assert(await page.locator('#tree li').count() < 1000);
      await timed('Find, through all keys', () => tab.find('0099/9999').then(() => page.getByText(/^1 match in [\d,]+ keys$/).waitFor({ timeout: 600000 })));
      console.log(`the longest task of the page above 50 ms: ${Math.round(await page.evaluate('globalThis.longest'))} ms`);
      console.log(`writes a second: ${Math.round(1000 * (await revision() - first.revision) / (performance.now() - first.time))}`);
      await page.locator('#link.live').waitFor();
    } finally {
      if (load.kill('SIGKILL')) await once(load, 'exit');
    }
  },
};

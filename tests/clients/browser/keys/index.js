// Scenarios of the keys page in a real browser. Each has a member of its own, behind a proxy that it controls.
//
// Usage: node keys [PART OF A NAME…]
//
// SETSTONE_BIN names the program, and KEYS_BROWSER the executable of Chromium or Firefox. KEYS_PROXY may list `tls`
// and `no-upgrade` for all scenarios. KEYS_PATIENCE is the timeout of a condition in milliseconds, and SCREENSHOTS a
// folder for pictures. Each successful scenario prints "ok NAME SECONDS". `large_store` runs only if it is named.
'use strict';

const path = require('node:path');
const { chromium } = require('playwright-core');
const { World } = require('./world');

const filters = process.argv.slice(2);
const scenarios = Object.entries({
  ...require('./browsing'),
  ...require('./clusters'),
  ...require('./editing'),
  ...require('./values'),
  ...require('./connection'),
  ...require('./users'),
  ...(filters.includes('large_store') ? require('./large') : {}),
}).filter(([name]) => filters.length === 0 || filters.some((part) => name.includes(part)));

function launch(executablePath) {
  if (!path.basename(executablePath).includes('firefox')) return chromium.launch({ executablePath, args: ['--no-sandbox'] });
  // A stock Firefox is driven by WebDriver BiDi. Playwright 1.66 sends a command that Firefox ESR 153 does not know.
  return require('playwright-for-firefox').firefox.launch({ channel: 'moz-firefox', executablePath });
}

// A scenario that has failed may leave a wait behind. It must not end the others.
process.on('unhandledRejection', (error) => {
  console.log(`FAILED: ${error.stack}`);
  process.exitCode = 1;
});

(async () => {
  const browser = await launch(process.env.KEYS_BROWSER);
  let passed = 0;
  for (const [name, scenario] of scenarios) {
    const begin = performance.now();
    const world = new World(browser, name);
    try {
      await world.run(scenario);
      passed += 1;
      console.log(`ok ${name} ${((performance.now() - begin) / 1000).toFixed(2)}`);
    } catch (error) {
      console.log(`FAILED ${name}: ${error.stack}\n${await world.describe()}`);
    }
    await world.close();
  }
  await browser.close();
  console.log(`done ${scenarios.length}`);
  process.exit(passed === scenarios.length ? process.exitCode : 1);
})();

// The live connection: tabs, proxies and outages.
'use strict';

const assert = require('node:assert');
const { once } = require('node:events');
const fs = require('node:fs');
const http = require('node:http');
const { until } = require('./world');

/** Logs in behind a proxy with TLS, follows a change, and writes. */
async function behindTls({ member, front, open }, upgrades) {
  Object.assign(front, { tls: true, upgrades });
  await member.put('a/k', 'one');
  await member.addUsers({ ann: [['a/', 'a0']] });
  const tab = await open('a/k');
  await tab.logIn('ann');
  await tab.page.locator(`#link.live[data-transport=${upgrades ? 'websocket' : 'fetch'}]`).waitFor();
  await member.put('a/k', 'two');
  await tab.shows('two');
  await tab.edit('mine');
  await tab.press('Save');
  await tab.shows('mine');
}

/**
 * Edits a key, and then replaces the store by one with other changes at the same revisions. Returns the tab, and a
 * function that lets it read again.
 */
async function rolledBack({ member, proxy, open }, value) {
  const [data, copy] = ['data', 'copy'].map((name) => `${member.folder}/${name}`);
  await member.kill();
  fs.cpSync(data, copy, { recursive: true });
  await member.start();
  await member.putMany(['gone', 'k'], value);
  const tab = await open('k');
  await tab.hasTree('gone', 'k');
  await tab.edit('mine');
  await tab.isLive();
  const allowReads = proxy.intercept((name) => name === 'kv/range', () => null);
  await member.kill();
  await tab.says('Not live');
  fs.rmSync(data, { recursive: true });
  fs.renameSync(copy, data);
  await member.start();
  await member.putMany(['k', 'new'], 'theirs');
  return { tab, allowReads };
}

module.exports = {
  async seven_tabs_stay_live({ member, front, open }) {
    front.upgrades = true;
    await member.put('k', 'one');
    const tabs = [];
    while (tabs.length < 7) {
      tabs.push(await open('k'));
      await tabs.at(-1).shows('one');
    }
    await tabs[6].edit('two');
    await tabs[6].press('Save');
    for (const tab of tabs) await tab.shows('two');
  },

  async without_an_upgrade_only_visible_tabs_stream({ member, proxy, front, open }) {
    front.upgrades = false;
    await member.put('k', 'one');
    const tabs = [];
    while (tabs.length < 7) {
      await tabs.at(-1)?.setHidden(true);
      tabs.push(await open('k'));
      await tabs.at(-1).isLive();
    }
    await until(() => proxy.streams.size, 1);
    await member.put('k', 'two');
    await tabs[6].shows('two');
    await tabs[0].says('Paused while this tab is hidden');
    await tabs[0].setHidden(false);
    await tabs[0].shows('two');
  },

  a_login_behind_tls_with_an_upgrade: (world) => behindTls(world, true),

  a_login_behind_tls_without_an_upgrade: (world) => behindTls(world, false),

  async a_proxy_that_changes_the_host_needs_cors({ member, proxy, front, open }) {
    Object.assign(front, { tls: true, upgrades: true });
    proxy.changesHost = true;
    await member.put('k', 'one');
    const tab = await open('k');
    const { origin } = new URL(tab.page.url());
    await tab.shows('one');
    await tab.isLive();
    // Firefox sends `Sec-Fetch-Site` with a websocket, and so needs nothing.
    if (!process.env.KEYS_BROWSER.includes('firefox')) await tab.says(`--cors ${origin}`);
    await member.kill();
    await member.start(`--cors=${origin}`);
    await tab.page.reload();
    await tab.page.locator('#link.live[data-transport=websocket]').waitFor();
    await tab.omits('--cors');
    const upgrade = { connection: 'Upgrade', upgrade: 'websocket', 'user-agent': 'Mozilla/5.0', origin: 'https://other.example' };
    const [answer] = await once(http.get(`http://${member.address}/v3/watch`, { headers: upgrade }), 'response');
    assert.strictEqual(answer.resume().statusCode, 403);
  },

  async the_first_requests_are_tried_again({ member, proxy, open }) {
    await member.put('k', 'v');
    const isRead = (name) => name === 'kv/range';
    const repair = proxy.intercept(isRead, () => ({ status: 502, body: 'Bad Gateway' }));
    const repairLists = proxy.intercept((name, body) => isRead(name) && body.includes('keys_only'), () => null);
    const tab = await open('k');
    await tab.says('Not live: the member does not answer.');
    repair();
    await tab.shows('v');
    await tab.says('Cannot read the keys');
    repairLists();
    await tab.hasTree('k');
    await tab.omits('does not answer');
  },

  async the_page_catches_up_after_a_gap({ member, proxy, open }) {
    await member.putMany(['f/gone', 'f/k', 'g/gone'], 'one');
    const tab = await open('f/k');
    await tab.hasTree('f/', 'gone', 'k', 'g/');
    await tab.shows('one');
    const during = async (gap) => {
      // After a cut of a websocket that has not answered yet, the page would try `fetch` without the held call.
      await tab.isLive();
      await until(() => proxy.streams.size, 1);
      const held = proxy.hold((name, body) => name === 'kv/range' && body.includes('"count_only":true,"serializable"'));
      proxy.cutStreams();
      const release = await held;
      await gap();
      release();
    };
    await during(() => member.put('f/k', 'two'));
    await tab.hasHistory([3, '3 bytes'], [2, '3 bytes']);
    await during(async () => {
      await member.delete('f/gone');
      await member.delete('g/gone');
      await member.put('f/k', 'three');
      await member.call('kv/compaction', { revision: await member.put('h') });
    });
    await tab.hasTree('f/', 'k', 'h');
    await tab.shows('three');
    await tab.hasHistory([6, '5 bytes']);
    await tab.says('2 keys');
  },

  async a_store_that_was_rolled_back_is_read_again(world) {
    // The value is too large for a comparison in the transaction.
    const { tab, allowReads } = await rolledBack(world, 'old '.repeat(17000));
    allowReads();
    await tab.hasTree('k', 'new');
    await tab.lists('#theirs', ['theirs']);
    await tab.press('Save');
    await tab.says('Not saved.');
    assert.strictEqual((await world.member.get('k')).value, 'theirs');
  },

  async save_keeps_another_value_of_the_same_revision(world) {
    const { tab } = await rolledBack(world, '');
    await tab.press('Save');
    await tab.lists('#theirs', ['theirs']);
    assert.strictEqual((await world.member.get('k')).value, 'theirs');
    await tab.press('Overwrite with my value');
    await tab.shows('mine');
  },

  async a_silent_websocket_is_replaced({ member, proxy, front, open }) {
    front.upgrades = true;
    await member.put('k', 'one');
    const tab = await open('k');
    await tab.page.clock.install();
    await tab.page.reload();
    await tab.isLive();
    await tab.shows('one');
    proxy.muteStreams();
    await member.put('k', 'two');
    // Two heartbeats.
    await tab.page.clock.runFor(40000);
    await tab.shows('two');
  },

  async without_any_stream_the_page_reads_again({ member, proxy, open }) {
    proxy.refusesStreams = true;
    await member.put('k', 'one');
    const tab = await open('k');
    await tab.says('Not live');
    await member.putMany(['k', 'l'], 'two');
    await tab.shows('two');
    await tab.hasTree('k', 'l');
  },

  async a_member_that_lags_behind_the_watch_is_asked_again({ member, proxy, open }) {
    await member.put('k', 'one');
    const old = await member.call('kv/range', { key: btoa('k') });
    const tab = await open();
    await tab.item('k').waitFor();
    await member.putMany(['k', 'l'], 'two');
    await tab.item('l').waitFor();
    const end = proxy.intercept((name) => name === 'kv/range', () => {
      end();
      return { status: 200, body: JSON.stringify(old) };
    });
    await tab.item('k').click();
    await tab.shows('two');
    await tab.hasHistory([3, '3 bytes'], [2, '3 bytes']);
  },
};

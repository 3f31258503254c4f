// The page of a member that has peers, and of a standby.
'use strict';

const assert = require('node:assert');
const { execFile, spawn } = require('node:child_process');
const { randomBytes } = require('node:crypto');
const { once } = require('node:events');
const net = require('node:net');
const { promisify } = require('node:util');
const { until } = require('./world');

/** A loopback address of this process alone, so that no other test takes a port before its member does. */
const HOST = `127.0.${1 + (process.pid >> 7) % 255}.${1 + process.pid % 128}`;

const command = (...words) => promisify(execFile)(process.env.SETSTONE_BIN, words);

async function freeAddresses(count) {
  const servers = Array.from({ length: count }, () => net.createServer().listen(0, HOST));
  await Promise.all(servers.map((server) => once(server, 'listening')));
  const addresses = servers.map((server) => `${HOST}:${server.address().port}`);
  await Promise.all(servers.map((server) => once(server.close(), 'close')));
  return addresses;
}

module.exports = {
  async three_members_lose_their_leader({ member, another, open, picture }) {
    const members = [member, another(), another()];
    const peers = await freeAddresses(3);
    const flags = (at) => [`--name=m${at}`, `--ordinal=${at}`, `--peers=${peers}`, `--listen-peer=${peers[at]}`, '--size-from=setting'];
    await Promise.all(members.map((one, at) => one.reset(...flags(at))));
    const leads = async (one) => {
      const { leader, header } = await one.call('maintenance/status', {});
      return leader === header.member_id;
    };
    await until(async () => await leads(members[1]) || command('move-leader', 'm1', `--endpoints=${member.address}`));
    await member.put('k', 'one');
    const tab = await open('k');
    await tab.edit('two');
    await members[1].kill();
    await until(async () => await leads(member) || leads(members[2]));
    await tab.press('Save');
    await tab.says('Saved as revision');
    await members[2].put('k', 'three');
    await tab.shows('three');

    await tab.edit('four');
    await members[2].kill();
    await tab.says('No leader answers. The keys shown may be old');
    await tab.omits(/^Live$/);
    await tab.press('Save');
    await tab.says(/Not saved: no leader|It is unknown whether/);
    await picture('no-leader');
    await members[1].start(...flags(1));
    await tab.isLive();
    await tab.press('Save');
    await tab.shows('four');
    assert.deepStrictEqual(await member.get('k'), { value: 'four', version: 4, lease: null });
  },

  async a_full_store_stays_live_until_it_loses_its_leader({ member, another, open }) {
    const members = [member, another()];
    const peers = await freeAddresses(2);
    const flags = (at) => [`--ordinal=${at}`, `--peers=${peers}`, `--listen-peer=${peers[at]}`, '--size-from=setting', '--quota-backend-bytes=1MiB'];
    await Promise.all(members.map((one, at) => one.reset(...flags(at))));
    for (let number = 0; await member.put(`k${number}`, randomBytes(200000)).catch(() => false); number += 1);
    const tab = await open('k0');
    await tab.says('The store is out of space: you can read and delete keys, but not save them.');
    await tab.isLive();
    await tab.omits('may be old');
    await members[1].kill();
    await tab.says('No leader answers.');
  },

  async a_standby_is_read_only_until_its_promotion({ member, another, open, picture }) {
    const primary = another();
    await Promise.all([primary.start(), member.reset('--initial-role=standby')]);
    await primary.put('k', 'older');
    const sides = [`--from=${primary.address}`, `--endpoints=${member.address}`];
    const copier = spawn(process.env.SETSTONE_BIN, ['standby', 'follow', ...sides], { stdio: 'ignore' });
    try {
      const tab = await open('k');
      await tab.says('This cluster is a standby.');
      await tab.shows('older');
      await primary.put('k', 'newer');
      await tab.hasHistory([3, '5 bytes'], [2, '5 bytes']);
      assert.strictEqual(await tab.page.getByRole('button', { name: /^(New key|Edit|Delete)$/ }).count(), 0);
      await picture('standby');
      await command('standby', 'promote', '--yes', ...sides);
      await tab.omits('This cluster is a standby.');
      await tab.edit('mine');
      await tab.press('Save');
      await tab.shows('mine');
    } finally {
      if (copier.kill('SIGKILL')) await once(copier, 'exit');
    }
  },
};

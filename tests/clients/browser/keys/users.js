// Logins and permissions.
'use strict';

const assert = require('node:assert');
const { numbered, until } = require('./world');

const ANN = { ann: [['ann/', 'ann0']], bob: [['bob/', 'bob0']] };

/** Logs ann in, who searches, and edits her key. */
async function annEdits({ member, open }) {
  await member.put('ann/secret-key', 'secret-value');
  await member.put('bob/k', 'of bob');
  await member.addUsers(ANN);
  const tab = await open('ann/secret-key');
  await tab.logIn('ann');
  await tab.shows('secret-value');
  await tab.find('secret');
  await tab.hasMatches('ann/secret-key');
  await tab.edit('secret-edit');
  await tab.says('These are all revisions');
  // A watch that began after the end of the login would ask for a new one before the scenario expects that.
  await tab.isLive();
  return tab;
}

/** Checks that the page asks for a login, and that ann then saves her edit over one connection. */
async function annReturns({ member, proxy }, tab) {
  await tab.button('Log in').waitFor();
  await until(() => proxy.streams.size, 0);
  await tab.logIn('ann');
  assert.strictEqual(await tab.field.inputValue(), 'secret-edit');
  assert.strictEqual(await tab.page.evaluate('location.hash'), '#key=ann/secret-key');
  await tab.press('Save');
  await tab.shows('secret-edit');
  await member.put('ann/secret-key', 'live');
  await tab.shows('live');
  await until(() => proxy.streams.size, 1);
}

async function loggedIn({ member, open }, ranges) {
  await member.addUsers({ ann: ranges });
  const tab = await open();
  await tab.logIn('ann');
  return tab;
}

module.exports = {
  async the_next_user_sees_nothing_of_the_last(world) {
    const { member, proxy, picture } = world;
    const tab = await annEdits(world);
    const held = proxy.hold((name) => name === 'setstone/usage');
    await tab.page.getByText('What fills the store').click();
    const release = await held;
    await member.endLogin('ann');
    await tab.press('Save');
    await tab.button('Log in').waitFor();
    await picture('login');
    assert.doesNotMatch(await tab.everything(), /secret/);
    await tab.logIn('bob');
    release();
    await tab.hasTree('bob/');
    assert.doesNotMatch(await tab.everything(), /secret|ann\b/);
    await tab.press('Log out');
    await tab.logIn('ann');
    await tab.hasTree('ann/');
    assert.doesNotMatch(await tab.everything(), /secret|bob/);
  },

  async back_and_reload_show_a_key_only_to_its_user({ member, open }) {
    await member.putMany(['ann/secret-1', 'ann/secret-2', 'bob/k'], 'v');
    await member.addUsers(ANN);
    const tab = await open('ann/secret-1');
    const { page } = tab;
    const reloadAs = async (user) => {
      await page.reload();
      await tab.button('Log in').waitFor();
      assert.doesNotMatch(await tab.everything(), /secret/);
      await tab.logIn(user);
      await tab.item(`${user}/`).waitFor();
    };
    await tab.logIn('ann');
    await tab.item('secret-2').click();
    await reloadAs('ann');
    await page.getByRole('heading', { name: 'ann/secret-2' }).waitFor();
    await reloadAs('bob');
    assert.doesNotMatch(await tab.everything(), /secret/);
    await page.evaluate('history.back()');
    await until(() => page.evaluate('history.state.number'), 0);
    assert.doesNotMatch(await tab.everything(), /secret/);
  },

  async back_at_the_login_form_opens_no_key_of_the_last_user({ member, open }) {
    await member.putMany(['ann/secret-1', 'ann/secret-2', 'bob/k'], 'v');
    await member.addUsers(ANN);
    const tab = await open('ann/secret-1');
    await tab.logIn('ann');
    await tab.item('secret-2').click();
    await tab.press('Log out');
    await tab.page.evaluate('history.back()');
    await until(() => tab.page.evaluate('history.state.number'), 0);
    assert.doesNotMatch(await tab.everything(), /secret/);
    await tab.logIn('bob');
    await tab.item('bob/').waitFor();
    assert.doesNotMatch(await tab.everything(), /secret/);
  },

  async an_edit_outlasts_authentication(world) {
    const tab = await annEdits(world);
    await world.member.endLogin('ann');
    await tab.press('Save');
    await tab.button('Log in').waitFor();
    await world.member.call('auth/disable', {});
    await tab.logIn('ann');
    await tab.press('Save');
    await tab.shows('secret-edit');
  },

  async an_edit_outlasts_the_login_of_its_user(world) {
    const tab = await annEdits(world);
    await tab.answering('dismiss', () => tab.press('Log out'));
    await world.member.endLogin('ann');
    await tab.press('Save');
    await tab.logIn('ann', 'wrong');
    await tab.says('authentication failed');
    await annReturns(world, tab);
  },

  async a_restart_after_the_login_has_ended_asks_for_it(world) {
    const { member } = world;
    const tab = await annEdits(world);
    await member.endLogin('ann');
    await member.kill();
    await tab.says('The member does not answer.');
    await member.start();
    await annReturns(world, tab);
    await tab.omits('does not answer');
  },

  async a_cut_after_the_login_has_ended_asks_for_it(world) {
    const { member, proxy } = world;
    const tab = await annEdits(world);
    await member.endLogin('ann');
    proxy.cutStreams();
    await annReturns(world, tab);
    await tab.page.reload();
    await tab.button('Log in').waitFor();
  },

  async an_ended_login_says_what_was_not_done({ member, open }) {
    // The next older change is a deletion, which only a watch tells.
    await member.put('ann/k', 'first');
    await member.delete('ann/k');
    for (let number = 0; number < 10; number += 1) await member.put('ann/k', 'v');
    await member.addUsers(ANN);
    const tab = await open('ann/k');
    const rows = (count) => until(() => tab.page.locator('#history li').count(), count);
    await tab.logIn('ann');
    await rows(10);
    await tab.isLive();
    await member.endLogin('ann');
    await tab.press('Show older revisions');
    await tab.says('Your login has ended, so older revisions were not read.');
    await tab.logIn('ann');
    await tab.says('These are all revisions');
    await rows(12);
    await tab.isLive();
    await member.endLogin('ann');
    await tab.answering('accept', () => tab.press('Delete'));
    await tab.says('Your login has ended, so the key was not deleted.');
    await tab.logIn('ann');
    await tab.says('Not deleted, because the login had ended.');
    assert.strictEqual((await member.get('ann/k')).version, 10);
  },

  async with_a_login_old_readings_have_their_time({ member, open }) {
    await member.put('ann/k', 'one');
    const revision = await member.put('ann/k', 'two');
    await member.addUsers(ANN);
    const tab = await open('ann/k');
    await tab.logIn('ann');
    await tab.page.getByText('What fills the store').click();
    await tab.says(/^Counted at \d/);
    await tab.says(/^Checked for compaction at \d/);
    await member.put('ann/other');
    await member.call('kv/compaction', { revision });
    await tab.press('Count again');
    await tab.says('Total 2 keys');
    await tab.press('Check now');
    await tab.hasHistory([revision, '3 bytes']);
  },

  async a_user_gets_only_the_buttons_that_work(world) {
    const { member } = world;
    await member.putMany(['mine', 'theirs'], 'v');
    const tab = await loggedIn(world, [['\0', '\0', 'READ']]);
    const offers = (...names) => until(() => tab.page.getByRole('button', { name: /^(New key|Edit|Delete|Create)$/ }).allTextContents(), names);
    await tab.item('mine').click();
    await tab.shows('v');
    await offers();
    await member.permit('ann', ['mine']);
    await tab.page.getByText('What you may read').click();
    await tab.press('Check again');
    await offers('New key', 'Edit', 'Delete');
    await tab.item('theirs').click();
    await tab.shows('v');
    await offers('New key');
  },

  async a_revoked_role_takes_its_keys_from_the_page(world) {
    const { member, proxy } = world;
    const tab = await annEdits(world);
    await member.call('auth/user/revoke', { name: 'ann', role: 'ann' });
    await tab.says('You may read no keys.');
    await tab.hasMatches();
    assert.doesNotMatch(await tab.everything(), /secret-value/);
    await until(() => proxy.streams.size, 0);
    await tab.press('Save');
    await tab.says('Not saved: permission denied.');
    await member.call('auth/user/grant', { user: 'ann', role: 'ann' });
    await tab.hasMatches('ann/secret-key');
    await tab.press('Save');
    await tab.shows('secret-edit');
  },

  async a_user_may_read_one_key_and_a_range(world) {
    const { member } = world;
    await member.putMany(['app/a', 'app/one', 'app/one/more', 'r/1', 'r/2', 'r/3/x', 'r/5', 's', 'z/1'], 'v');
    const tab = await loggedIn(world, [['app/one'], ['r/2', 'r/4'], ['z', '\0']]);
    for (const name of ['app/', 'r/', '3/', 'one']) await tab.item(name).click();
    await tab.hasTree('app/', 'one', 'r/', '2', '3/', 'x', 'z/');
    await tab.shows('v');
    await member.putMany(['app/two', 'r/3a', 'r/4']);
    await member.delete('z/1');
    await tab.hasTree('app/', 'one', 'r/', '2', '3/', 'x', '3a');
    await tab.says('User ann · 4 keys');
    await tab.page.getByText('What fills the store').click();
    await tab.says('Total 4 keys');
    await tab.page.getByText('What you may read').click();
    await tab.lists('#permitted li', ['app/one', 'from r/2 to before r/4', 'from z on']);
    await member.permit('ann', ['s']);
    await tab.press('Check again');
    await tab.item('s').waitFor();
    await tab.omits('permission denied');
  },

  async find_ends_if_permissions_overlap(world) {
    const keys = [...numbered('a/', 3), ...numbered('a/b/', 3), 'c/0'];
    await world.member.putMany([...keys, 'b/0']);
    const tab = await loggedIn(world, [['a/', 'a0'], ['a/b/', 'a/b0'], ['a/0001'], ['a/b/0001', 'a1'], ['c/', 'c0']]);
    await tab.find('0');
    await tab.says('7 matches in 7 keys');
    await tab.hasMatches(...keys);
  },

  async a_folder_is_not_called_empty_for_lack_of_a_permission(world) {
    await world.member.putMany(['hidden/k', 'part/hidden']);
    const tab = await loggedIn(world, [['mine/', 'mine0'], ['part/mine']]);
    await tab.says('There are no keys that you may read.');
    for (const [folder, text] of [['hidden/', 'no keys that you may read.'], ['mine/', 'no keys.'], ['part/', 'no keys that you may read.']]) {
      await tab.page.evaluate(`location.hash = '#folder=${folder}'`);
      await tab.lists('#entry-title, #contents p', [folder, `This folder has ${text}`]);
    }
  },

  async a_user_may_read_nothing(world) {
    await world.member.put('k');
    const tab = await loggedIn(world, []);
    await tab.says('You may read no keys.');
    await tab.find('k');
    await tab.says('0 matches in 0 keys');
  },

  async the_page_follows_authentication_on_and_off({ member, open }) {
    await member.put('k', 'v');
    const tab = await open('k');
    await tab.edit('mine');
    await member.addUsers({});
    await tab.button('Log in').waitFor();
    await member.call('auth/disable', {});
    await tab.logIn('root');
    await tab.press('Save');
    await tab.shows('mine');
  },
};

// The tree, Find, values, history and usage.
'use strict';

const assert = require('node:assert');
const { base64, numbered, until } = require('./world');

const COMPLETE = 'These are all revisions';

module.exports = {
  async text_stays_text({ member, open }) {
    const hostile = '<img src=x onerror=alert(1)>"\'\u202e\n';
    await member.put(`text/${hostile}`, hostile);
    const tab = await open();
    await tab.item('text/').click();
    await tab.item('<img src=x onerror=alert(1)>"\'\\u202e\\n').click();
    await tab.shows('<img src=x onerror=alert(1)>"\'\\u202e');
    await tab.find('<img');
    await tab.says('1 match');
    await tab.edit(`${hostile}mine`);
    await member.put(`text/${hostile}`, `${hostile}theirs`);
    await tab.page.locator('#theirs').getByText('theirs').waitFor();
    assert.strictEqual(await tab.page.locator('img').count(), 0);
  },

  async every_key_has_a_url({ member, open }) {
    const oddName = '%41 #?&+\\x00\\x0a\\xff';
    await member.put(Buffer.concat([Buffer.from('url/in/%41 #?&+'), Buffer.from([0, 10, 0xff])]), 'odd');
    await member.put('url/grün', 'green');
    const tab = await open();
    const { page } = tab;
    const go = (place) => page.evaluate((hash) => { location.hash = hash; }, place);
    for (const name of ['url/', 'in/', oddName]) await tab.item(name).click();
    await tab.shows('odd');
    assert.strictEqual(await page.evaluate('location.hash'), '#key=url/in/%2541%20%23%3F%26%2B%00%0A%FF');
    await page.reload();
    await tab.shows('odd');
    await page.getByRole('treeitem', { name: oddName, selected: true }).waitFor();
    await tab.item('grün').click();
    await tab.shows('green');
    await page.evaluate('history.back()');
    await tab.shows('odd');
    await page.evaluate('history.back()');
    await page.getByRole('heading', { name: 'url/in/', exact: true }).waitFor();
    await page.evaluate('history.forward()');
    await tab.shows('odd');
    await go('#key=url/grün');
    await tab.shows('green');
    await go('#key=url/100%');
    await page.getByRole('heading', { name: 'url/100%', exact: true }).waitFor();
    await tab.says('There is no such key.');
    await tab.press('New key');
    await tab.name.fill('url/new');
    await tab.field.fill('fresh');
    await tab.press('Save');
    await tab.shows('fresh');
    await page.reload();
    await tab.shows('fresh');
  },

  async a_key_opened_by_its_url_is_shown_in_the_tree({ member, open }) {
    await member.putMany([...numbered('many/', 700), ...numbered('many/z/', 700)], 'v');
    const tab = await open('many/z/0650');
    const selected = tab.page.getByRole('treeitem', { name: '0650', selected: true });
    await until(async () => {
      const { y } = await selected.boundingBox();
      return y > 0 && y < tab.page.viewportSize().height;
    });
  },

  async the_tree_works_by_keyboard_and_page_by_page({ member, open }) {
    await member.putMany(['a', ...numbered('many/', 450)], 'v');
    const tab = await open();
    const press = async (key, focused) => {
      await tab.page.keyboard.press(key);
      await until(() => tab.page.evaluate(() => document.activeElement.ariaLabel), focused);
    };
    await tab.item('a').focus();
    await press('ArrowDown', 'many/');
    await press('ArrowRight', 'many/');
    await tab.hasTree('a', 'many/', ...numbered('', 200), 'Show more …');
    await press('End', 'Show more …');
    await press('Enter', '0200');
    await member.delete('many/0200');
    await until(() => tab.page.evaluate(() => document.activeElement.ariaLabel), '0201');
    await press('ArrowLeft', 'many/');
    await press('ArrowLeft', 'many/');
    await tab.hasTree('a', 'many/');
    await press('Home', 'a');
    await press('Enter', 'a');
    await tab.shows('v');
    await press('ArrowDown', 'many/');
    await press('Enter', 'many/');
    await tab.item('0000').waitFor();
    await press('ArrowDown', '0000');
  },

  async deleted_keys_leave_the_tree_and_the_matches({ member, open }) {
    await member.putMany(['closed/deep/x1', 'closed/x2', 'open/x3', 'open/x4', 'partly/x5', 'partly/x6', 'x7']);
    const tab = await open();
    await tab.item('open/').click();
    await tab.hasTree('closed/', 'open/', 'x3', 'x4', 'partly/', 'x7');
    await member.delete('partly/x5');
    await member.delete('closed/', 'closed0');
    await member.delete('open/x3');
    await tab.hasTree('open/', 'x4', 'partly/', 'x7');
    await tab.find('x');
    await tab.hasMatches('open/x4', 'partly/x6', 'x7');
    await member.delete('partly/x6');
    await member.put('new/x8');
    await tab.hasMatches('new/x8', 'open/x4', 'x7');
    await tab.says('3 matches in 3 keys');
    await tab.find('');
    await tab.hasTree('new/', 'open/', 'x4', 'x7');
  },

  async changes_during_a_read_are_not_lost({ member, proxy, open }) {
    await member.putMany(['f/a', 'f/b']);
    const tab = await open();
    await tab.item('f/').waitFor();
    const held = proxy.hold((name, body) => name === 'kv/range' && body.includes(base64('f/')));
    await tab.item('f/').click();
    const release = await held;
    await member.delete('f/a');
    await member.putMany(['f/c', 'g']);
    await tab.item('g').waitFor();
    release();
    await tab.hasTree('f/', 'b', 'c', 'g');
  },

  async new_keys_do_not_lengthen_lists_for_ever({ member, open }) {
    await member.put('f/first');
    const tab = await open('f/first');
    await tab.item('first').waitFor();
    await member.putMany(numbered('f/', 1500));
    await tab.says('1,501 keys');
    await tab.item('Show more …').waitFor();
    assert(await tab.page.getByRole('treeitem').count() < 310);
  },

  async search_on_counts_all_keys_so_far({ member, open }) {
    await member.putMany([...numbered('a/', 2100), ...numbered('m/', 250), 'z']);
    const tab = await open();
    await tab.find('m/');
    await tab.says('100 matches in the first 2,200 keys');
    await tab.press('Search on');
    await tab.says('200 matches in the first 2,300 keys');
    await tab.press('Search on');
    await tab.says('250 matches in 2,351 keys');
    await tab.hasMatches(...numbered('m/', 250));
    await tab.press('m/0249');
    await tab.page.getByRole('heading', { name: 'm/0249' }).waitFor();
  },

  async a_live_update_keeps_the_chosen_view({ member, open }) {
    const first = await member.put('k', '{"n":12345678901234567890}');
    const tab = await open('k');
    await tab.says('"n": 12345678901234567890');
    await tab.radio('Text').check();
    await member.put('k', '{"n":2}');
    await tab.shows('{"n":2}');
    await tab.press(`Revision ${first}: 26 bytes`);
    await tab.says(`Revision ${await member.put('k', '{"n":3}')}`);
    await tab.shows('{"n":12345678901234567890}');
    assert(await tab.radio('Text').isChecked());
  },

  async a_key_that_is_deleted_and_written_again_has_its_whole_history({ member, open }) {
    const first = await member.put('k', 'one');
    const tab = await open('k');
    await tab.shows('one');
    const deleted = await member.delete('k');
    await tab.says('There is no such key');
    const second = await member.put('k', 'second');
    await tab.shows('second');
    await tab.omits('no such key');
    await tab.says(COMPLETE);
    await tab.hasHistory([second, '6 bytes'], [deleted, 'deleted'], [first, '3 bytes']);
  },

  async the_history_shows_when_each_revision_was_written({ member, open }) {
    await member.put('k', 'old');
    const tab = await open('k');
    await tab.shows('old');
    const revision = await member.put('k', 'new');
    const { spans } = await member.call('setstone/times', { first_revision: revision });
    const time = await tab.page.evaluate(`new Date(${spans.at(-1).to_millis}).toLocaleTimeString()`);
    await tab.page.locator('#history li').first().getByText(time).waitFor();
  },

  async a_deleted_key_has_its_history({ member, open }) {
    const rows = [];
    for (const value of ['one', 'second']) {
      rows.unshift([await member.put('k', value), `${value.length} bytes`]);
      rows.unshift([await member.delete('k'), 'deleted']);
      await member.put('other');
    }
    const tab = await open('k');
    await tab.says(COMPLETE);
    await tab.hasHistory(...rows);
    await tab.press(`Revision ${rows[3][0]}: 3 bytes`);
    await tab.shows('one');
    await tab.press('Edit');
    await tab.says('Save creates the deleted key again');
    await tab.press('Save');
    await until(() => member.get('k'), { value: 'one', version: 1, lease: null });
  },

  async history_ends_at_a_compaction({ member, open }) {
    const once = await member.put('once', 'v');
    await member.put('twice', 'older');
    const twice = await member.put('twice', 'v');
    await member.put('again', 'older');
    await member.call('kv/compaction', { revision: await member.put('other') });
    const again = [[await member.delete('again'), 'deleted'], [await member.put('again', 'v'), '1 byte']].reverse();
    const expected = { once: [[once, '1 byte']], twice: [[twice, '1 byte']], again: [...again, [Number(twice) + 1, '5 bytes']] };
    const tab = await open();
    for (const [key, rows] of Object.entries(expected)) {
      await tab.item(key).click();
      await tab.hasHistory(...rows);
      await tab.says(COMPLETE);
    }
  },

  async a_double_click_repeats_no_revision({ member, proxy, open }) {
    const rows = [];
    for (let number = 0; number < 25; number += 1) rows.unshift([await member.put('k', 'v'), '1 byte']);
    const tab = await open('k');
    await tab.hasHistory(...rows.slice(0, 10));
    const held = proxy.hold((name, body) => name === 'kv/range' && /"revision":"?[1-9]/.test(body) && !body.includes('count_only'));
    await tab.button('Show older revisions').dblclick();
    await tab.press('Show older revisions');
    (await held)();
    await tab.hasHistory(...rows.slice(0, 20));
    await tab.press('Show older revisions');
    await tab.says(COMPLETE);
    await tab.hasHistory(...rows);
  },

  async the_history_of_a_busy_key_stays_short({ member, open }) {
    await member.put('k', 'first');
    const tab = await open('k');
    await tab.says(COMPLETE);
    await Promise.all(Array.from({ length: 118 }, () => member.put('k', 'v')));
    const last = await member.put('k', 'last');
    await tab.shows('last');
    assert.strictEqual(await tab.page.locator('#history li').count(), 110);
    await tab.press('Show 10 newer revisions');
    await tab.hasHistory([last, '4 bytes'], ...Array.from({ length: 9 }, (_, older) => [last - 1 - older, '1 byte']));
  },

  async usage_has_a_total_and_opens_folder_by_folder({ member, open }) {
    await member.put('full/<b>large</b>/1', 'x'.repeat(2000));
    await member.put('full/<b>large</b>/1', 'x');
    await member.put('other', 'x');
    const tab = await open();
    const usage = tab.page.locator('#usage');
    await usage.getByText('What fills the store').click();
    await usage.getByText('Total 2 keys, 26 B live, 2.0 KiB history').waitFor();
    await usage.getByText('full/', { exact: true }).click();
    const row = usage.locator('summary', { hasText: '<b>large</' });
    await row.getByText(/^1 key, .* live, 2.* history$/).waitFor();
    const [live, history] = await Promise.all(['.live', '.history'].map((part) => row.locator(part).boundingBox()));
    assert(history.width > 10 * live.width, `${history.width} and ${live.width}`);
  },

  async usage_history_and_lease_follow_other_clients({ member, open }) {
    const { ID } = await member.call('lease/grant', { TTL: 3600 });
    await member.put('big/k', 'x'.repeat(2000));
    const rows = [];
    for (const value of ['one', 'two', 'six']) rows.unshift([await member.put('k', value, ID), '3 bytes']);
    const tab = await open('k');
    await tab.page.getByText('What fills the store').click();
    await tab.says('Total 2 keys');
    await tab.press(`Revision ${rows[2][0]}: 3 bytes`);
    await member.delete('big/k');
    await member.call('kv/compaction', { revision: rows[1][0], physical: true });
    await tab.says('Total 1 key');
    await tab.hasHistory(rows[0], rows[1]);
    await tab.says('which the store no longer has');
    const left = async () => Number(/of which (\d+) s were left at/.exec(await tab.page.locator('#facts').innerText())?.[1]);
    await until(async () => await left() < 3597);
    await until(async () => {
      await member.call('lease/keepalive', { ID });
      return await left() >= 3598;
    });
  },

  async folders_have_urls_and_breadcrumbs({ member, open, picture }) {
    await member.putMany(['/app/color', '/app/flags/beta', '/app/flags/dark', '/other/k'], 'v');
    const tab = await open();
    await tab.item('/app/').click();
    await tab.isAt('#folder=/app/');
    await tab.link('flags/').click();
    await tab.page.reload();
    await tab.hasTree('/app/', 'color', 'flags/', 'beta', 'dark', '/other/');
    await tab.lists('#contents li', ['beta', 'dark']);
    await picture('folder');
    await tab.press('New key');
    assert.strictEqual(await tab.name.inputValue(), '/app/flags/');
    // The name of the folder alone is no edit, so nothing asks.
    await tab.press('Cancel');
    await tab.isAt('#folder=/app/flags/');
    await tab.press('New key');
    await tab.page.keyboard.type('new');
    await tab.press('Save');
    await tab.isAt('#key=/app/flags/new');
    await tab.lists('#breadcrumbs li', ['All keys', '/app/', 'flags/']);
    await tab.link('/app/').click();
    await tab.lists('#contents li', ['color', 'flags/']);
    await tab.item('/app/').click();
    await tab.isAt('');
    await tab.hasTree('/app/', '/other/');
  },

  async a_history_shows_the_difference_between_two_revisions({ member, open, picture }) {
    const revisions = [];
    for (const [a, b] of [[1, 1], [2, 1], [2, 3]]) {
      revisions.push(await member.put('k', JSON.stringify({ a, list: [1, 2, 3, 4, 5, 6, 7, 8], b })));
    }
    const tab = await open('k');
    const compare = (revision) => tab.page.getByLabel('Compare with').selectOption(revision);
    await compare(revisions[0]);
    await tab.lists('#difference :is(del, ins)', ['-   "a": 1,', '+   "a": 2,', '-   "b": 1', '+   "b": 3']);
    await picture('difference');
    await tab.page.locator('#history button').nth(1).click();
    await tab.says(`From revision ${revisions[0]} to ${revisions[1]}:`);
    await tab.lists('#difference :is(del, ins)', ['-   "a": 1,', '+   "a": 2,']);
    await compare('');
    await tab.page.locator('#value').waitFor();
  },
};

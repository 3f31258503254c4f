// The editor: conflicts, leases, lost answers and bytes.
'use strict';

const assert = require('node:assert');
const { until } = require('./world');

const OVERWRITE = 'Overwrite with my value';
const UNKNOWN = 'It is unknown whether';

const isWrite = (name) => name === 'kv/txn';
const pair = (value, version, lease = null) => ({ value, version, lease });

/** Opens a key with the value "old", and edits it to "mine". */
async function editing({ member, open }, lease) {
  await member.put('k', 'old', lease);
  const tab = await open('k');
  await tab.edit('mine');
  return tab;
}

/** Stops the watch, so that only the answers to its calls tell the page anything. */
async function withoutWatch({ proxy }) {
  await until(() => proxy.streams.size, 1);
  proxy.refusesStreams = true;
  const end = proxy.intercept((name) => name === 'kv/range', () => null);
  proxy.cutStreams();
  return () => {
    proxy.refusesStreams = false;
    end();
  };
}

/** Presses Save, and loses the request. Returns a function that delivers it late. */
async function saveIntoTheVoid({ proxy }, tab) {
  let deliver;
  const end = proxy.intercept(isWrite, (forward) => {
    deliver = forward;
    return null;
  });
  await tab.press('Save');
  await tab.says(UNKNOWN);
  end();
  return deliver;
}

module.exports = {
  async a_double_click_on_save_overwrites_nothing(world) {
    const { member, picture } = world;
    const tab = await editing(world);
    await member.put('k', 'theirs');
    await tab.says('The key has changed since you opened it.');
    await tab.button('Save').dblclick();
    await tab.says('Not saved');
    // As if the second click had come after the answer to the first.
    await tab.press('Save');
    await tab.says('Not saved');
    assert.deepStrictEqual(await member.get('k'), pair('theirs', 2));
    await tab.lists('#theirs', ['theirs']);
    assert.strictEqual(await tab.field.inputValue(), 'mine');
    await picture('conflict');
    await tab.press(OVERWRITE);
    await tab.shows('mine');
    assert.deepStrictEqual(await member.get('k'), pair('mine', 3));
  },

  async the_second_click_of_a_double_click_does_nothing({ member, open }) {
    const older = await member.put('k', 'older');
    await member.put('k', 'newer');
    await member.put('other', 'v');
    const tab = await open('k');
    await tab.press(`Revision ${older}: 5 bytes`);
    await tab.press('Edit');
    await tab.page.getByRole('searchbox').fill('oth');
    await tab.page.evaluate('globalThis.submits = 0; addEventListener("submit", () => { globalThis.submits += 1; })');
    for (const element of [tab.button('Save'), tab.button('Find'), tab.button('Cancel'), tab.radio('Hex'), tab.item('other')]) {
      await tab.secondClick(element);
      assert.strictEqual(await tab.page.evaluate('globalThis.submits'), 0, String(element));
    }
    assert.strictEqual(await tab.field.inputValue(), 'older');
    await tab.field.fill('mine');
    await tab.press('Save');
    await until(() => member.get('k'), pair('mine', 3));
  },

  async overwrite_replaces_only_the_value_that_is_shown(world) {
    const { member } = world;
    const tab = await editing(world);
    await withoutWatch(world);
    await member.put('k', 'second');
    await tab.press('Save');
    await tab.lists('#theirs', ['second']);
    await member.put('k', 'third');
    await tab.press(OVERWRITE);
    await tab.lists('#theirs', ['third']);
    assert.deepStrictEqual(await member.get('k'), pair('third', 3));
  },

  async a_key_whose_lease_has_ended_does_not_return(world) {
    const { member, picture } = world;
    const { ID } = await member.call('lease/grant', { TTL: 3600 });
    const tab = await editing(world, ID);
    await tab.press('Save');
    await tab.shows('mine');
    assert.deepStrictEqual(await member.get('k'), pair('mine', 2, ID));
    await tab.edit('later');
    await member.call('lease/revoke', { ID });
    for (let number = 0; number < 2; number += 1) {
      await tab.press('Save');
      await tab.says('Not saved');
    }
    await tab.says('The key and its lease are gone.');
    assert.strictEqual(await member.get('k'), null);
    await picture('lease-gone');
    await tab.press('Create it again without a lease');
    await until(() => member.get('k'), pair('later', 1));
  },

  async a_deleted_key_returns_with_its_lease(world) {
    const { member } = world;
    const { ID } = await member.call('lease/grant', { TTL: 3600 });
    const tab = await editing(world, ID);
    await member.delete('k');
    await tab.says('The key was deleted since you opened it.');
    await tab.press('Create it again with its lease');
    await until(() => member.get('k'), pair('mine', 1, ID));
  },

  async a_lost_answer_is_unknown_until_a_repeat_answers(world) {
    const { member, proxy, picture } = world;
    const tab = await editing(world);
    await withoutWatch(world);
    const end = proxy.intercept(isWrite, (forward) => forward().then(() => null));
    await tab.press('Save');
    await tab.says(UNKNOWN);
    assert(!await tab.field.isEditable());
    await picture('unknown');
    end();
    const body = JSON.stringify({ code: 14, message: 'etcdserver: no leader' });
    const elect = proxy.intercept(isWrite, () => ({ status: 503, body }));
    await tab.press('Save');
    await tab.says(/It is unknown whether.*The repeat was refused: no leader/);
    elect();
    await tab.press('Save');
    await tab.shows('mine');
    assert.deepStrictEqual(await member.get('k'), pair('mine', 2));
    assert.strictEqual(new Set(proxy.calls.filter(({ name }) => isWrite(name)).map((call) => call.body)).size, 1);
  },

  async a_lost_answer_is_unknown_until_the_key_changes(world) {
    const { member } = world;
    const tab = await editing(world);
    await (await saveIntoTheVoid(world, tab))();
    await tab.shows('mine');
    await tab.edit('again');
    const deliver = await saveIntoTheVoid(world, tab);
    await member.put('k', 'theirs');
    await tab.lists('#theirs', ['theirs']);
    await tab.omits(UNKNOWN);
    await deliver();
    assert.deepStrictEqual(await member.get('k'), pair('theirs', 3));
  },

  async a_lost_answer_to_delete_is_unknown({ member, proxy, open }) {
    await member.put('k', 'v');
    const tab = await open('k');
    const end = proxy.intercept(isWrite, () => null);
    await tab.answering('accept', () => tab.press('Delete'));
    await tab.says(UNKNOWN);
    end();
    await tab.answering('accept', () => tab.press('Delete'));
    await tab.says('There is no such key any more.');
    await tab.hasTree();
    assert.strictEqual(await member.get('k'), null);
  },

  async a_new_key_has_bytes_and_a_ttl(world) {
    const { member, open, picture } = world;
    await member.put('taken', 'theirs');
    const tab = await open();
    await tab.press('New key');
    await tab.name.fill('taken');
    await tab.radio('Hex').check();
    await tab.field.fill('00 ff 1');
    await tab.press('Save');
    await tab.says('the value is not hex');
    await tab.field.fill('00 ff');
    await tab.ttl.fill('1h');
    await tab.press('Save');
    await tab.says('the TTL must be a whole number');
    await tab.ttl.fill('3600');
    await tab.press('Save');
    await tab.says('Not saved.');
    await tab.says('The key exists already.');
    await picture('new-key');
    await until(() => member.leases(), []);
    await tab.name.fill('fresh');
    await saveIntoTheVoid(world, tab);
    await tab.press('Save');
    await tab.says('3600 s, of which');
    const leases = await member.leases();
    assert.strictEqual(leases.length, 1);
    assert.deepStrictEqual(await member.get('fresh'), pair('\x00\xff', 1, leases[0]));
    assert.deepStrictEqual(await member.get('taken'), pair('theirs', 1));
  },

  async the_editor_switches_between_text_and_hex({ member, open }) {
    await member.put('counter', Buffer.from([0, 0, 0, 0, 0, 0, 0, 5]));
    await member.put('word', 'grün');
    const tab = await open('counter');
    await tab.press('Edit');
    assert.strictEqual(await tab.field.inputValue(), '00 00 00 00 00 00 00 05');
    await tab.field.fill('00 00 00 00 00 00 00 ff');
    await tab.radio('Text').click();
    await tab.says('a text field would change these bytes');
    assert(await tab.radio('Hex').isChecked());
    await tab.press('Save');
    await tab.button('Edit').waitFor();
    assert.strictEqual((await member.get('counter')).value, '\0\0\0\0\0\0\0\xff');
    await tab.item('word').click();
    await tab.shows('grün');
    await tab.press('Edit');
    await tab.radio('Hex').check();
    assert.strictEqual(await tab.field.inputValue(), '67 72 c3 bc 6e');
    await tab.field.fill('67 72 c3 bc 6e 21');
    await tab.radio('Text').check();
    assert.strictEqual(await tab.field.inputValue(), 'grün!');
  },

  async bytes_survive_the_editor({ member, open }) {
    const cases = [['\xff\x00', '\\xff\\x00', '\0\xfe\r\n', '00 fe 0d 0a'], ['bell', 'bell', 'a\x07\r\n', '61 07 0d 0a']];
    for (const [key, , value] of cases) await member.put(Buffer.from(key, 'latin1'), Buffer.from(value, 'latin1'));
    const tab = await open();
    for (const [key, name, value, hex] of cases) {
      await tab.item(name).click();
      await tab.page.getByRole('heading', { name, exact: true }).waitFor();
      await tab.press('Edit');
      assert.strictEqual(await tab.field.inputValue(), hex);
      await tab.field.fill(`${hex} 41`);
      await tab.press('Save');
      await tab.button('Edit').waitFor();
      assert.strictEqual((await member.get(Buffer.from(key, 'latin1'))).value, `${value}A`);
    }
  },

  async an_edit_is_dropped_only_after_a_question({ member, open }) {
    for (const name of ['a', 'b']) await member.put(name, `value of ${name}`);
    const tab = await open('b');
    const { page } = tab;
    // An editor without changes asks nothing. A question would be dismissed, and the key would stay.
    await tab.press('Edit');
    await tab.item('a').click();
    await tab.shows('value of a');
    await tab.edit('mine');
    for (const [leave, type] of [
      [() => tab.press('Cancel')],
      [() => tab.item('b').click()],
      [() => tab.press('New key')],
      [() => page.evaluate('history.back()')],
      [() => page.evaluate('setTimeout(() => { location.hash = "#key=b"; })')],
      [() => page.evaluate('setTimeout(() => location.reload())'), 'beforeunload'],
    ]) {
      await tab.answering('dismiss', leave, type);
      await until(() => page.evaluate('location.hash'), '#key=a');
      assert.strictEqual(await tab.field.inputValue(), 'mine');
    }
    await tab.answering('accept', () => tab.press('Cancel'));
    await tab.shows('value of a');
    await tab.edit('mine');
    await tab.answering('accept', () => page.evaluate('history.back()'));
    await tab.shows('value of b');
    assert.deepStrictEqual(await member.get('a'), pair('value of a', 1));
  },

  async a_missing_key_offers_create_and_save_confirms({ member, open }) {
    const tab = await open('a/k');
    await tab.says('There is no such key.');
    await tab.press('Create');
    await tab.field.fill('mine');
    await tab.press('Save');
    await tab.says('Saved as revision 2.');
    assert.deepStrictEqual(await member.get('a/k'), pair('mine', 1));
    await member.put('a/k', 'theirs');
    await tab.says('Saved as revision 2. The key has changed since.');
  },

  async edit_says_that_it_has_loaded_an_older_revision({ member, open }) {
    const older = await member.put('k', 'older');
    const newer = await member.put('k', 'newer');
    const tab = await open('k');
    await tab.press(`Revision ${older}: 5 bytes`);
    await tab.press('Edit');
    await tab.says(`the older revision ${older}. Save replaces the current revision ${newer}.`);
    await tab.press('Save');
    await until(() => member.get('k'), pair('older', 3));
  },
};

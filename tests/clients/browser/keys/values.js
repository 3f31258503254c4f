// Names and values: how they look, and which bytes an edit changes.
'use strict';

const assert = require('node:assert');
const { until } = require('./world');

module.exports = {
  async different_keys_look_different({ member, open }) {
    const names = new Map([
      ['a', 'a'], ['a ', 'a\\x20'], [' a', '\\x20a'], ['a b', 'a b'], ['a  b', 'a\\x20\\x20b'], ['a\u00a0b', 'a\\u00a0b'],
      ['a\u2003b', 'a\\u2003b'], ['a\ufe0f', 'a\\ufe0f'], ['a\u{e0041}', 'a\\u{e0041}'], ['a\n', 'a\\n'], ['a\\n', 'a\\\\n'],
      [Buffer.from([0xff]), '\\xff'], ['\\xff', '\\\\xff'], ['\u00e9', '\u00e9'], ['e\u0301', 'e\\u0301'],
      ['\u0430', '\\u0430'], ['\u0434\u0430', '\u0434\u0430'], ['a /k', 'a\\x20/'], ['a/k', 'a/'],
    ]);
    await member.putMany([...names.keys()], 'v');
    const tab = await open();
    // `innerText` has the spaces as the browser draws them.
    await until(async () => (await tab.page.getByRole('treeitem').allInnerTexts()).sort(), [...names.values()].sort());
    await tab.item('a\\x20').click();
    await tab.lists('#entry-title', ['a\\x20']);
    assert.deepStrictEqual([await tab.copied('Copy key'), await tab.copied('Copy value')], ['a ', 'v']);
  },

  async an_edit_changes_only_the_bytes_that_were_touched({ member, open, picture }) {
    const odd = ' {"a" :1.50,"s":"\\u00e9 x",  "l":[ ], "n":12345678901234567890}\n';
    const tab = await open();
    for (const [number, [value, from, to, expected]] of [
      [odd, '', '', odd],
      [odd, '1.50', '2', odd.replace('1.50', '2')],
      ['{"a":1,"b":[1,2]}', '"a": 1,', '"a": 1,\n  "new": { "x": true },', '{"a":1,"new":{"x":true},"b":[1,2]}'],
      ['{"a": 1, "b": 2, "c": 3}', /"a": 1,(.*)"c": 3/s, '$1"c": 4,\n"d":5', '{"b": 2, "c": 4, "d": 5}'],
      ['{\r\n\t"a": 1\r\n}', '1', '1,\n\t"b": 2', '{\r\n\t"a": 1,\r\n\t"b": 2\r\n}'],
      ['one\r\ntwo\r\n', 'two', 'new\ntwo', 'one\r\nnew\r\ntwo\r\n'],
      ['a\r\nb\nc\rd\ne', /a(.*)e/s, 'A$1E', 'A\r\nb\nc\rd\nE'],
    ].entries()) {
      await member.put(`k${number}`, value);
      await tab.item(`k${number}`).click();
      await tab.lists('#entry-title', [`k${number}`]);
      await tab.press('Edit');
      const shown = await tab.field.inputValue();
      assert(shown.includes('\n') && !await tab.radio('Hex').isChecked(), shown);
      await tab.field.fill(shown.replace(from, to));
      if (number === 2) await picture('editor');
      await tab.press('Save');
      await tab.says('Saved as revision');
      assert.deepStrictEqual(await member.get(`k${number}`), { value: expected, version: 2, lease: null });
    }
  },

  async save_warns_of_json_that_is_no_longer_valid({ member, open }) {
    await member.put('k', '{"a":"one two","b":2}');
    const tab = await open('k');
    await tab.press('Edit');
    const [field, pane] = await Promise.all([tab.field.boundingBox(), tab.page.locator('#entry').boundingBox()]);
    assert(field.height > 0.6 * pane.height && field.y + field.height < pane.y + pane.height, JSON.stringify([field, pane]));
    await tab.field.fill((await tab.field.inputValue()).replace('two"', 'two'));
    await tab.answering('dismiss', () => tab.press('Save'));
    await tab.says('Not saved: the value is not valid JSON.');
    assert.strictEqual((await member.get('k')).version, 1);
    await tab.answering('accept', () => tab.press('Save'));
    await tab.says('Saved as revision');
    assert.match((await member.get('k')).value, /^\{"a":\s*"one two,"b":2\}$/);
  },

  async invalid_json_is_saved_without_the_indents_of_the_editor({ member, open }) {
    const tab = await open();
    for (const [number, [from, to, expected]] of [
      ['"b": 2', '"b": 2,', '{"a":"x  y","b":2,}'],
      ['"a"', '"a', '{"a: "x  y","b":2}'],
      ['"b": 2', '"b": 2\n3', '{"a":"x  y","b":2\n3}'],
      ['"b": 2', '"b": 2 // note', '{"a":"x  y","b":2 // note\n}'],
    ].entries()) {
      await member.put(`k${number}`, '{"a":"x  y","b":2}');
      await tab.item(`k${number}`).click();
      await tab.lists('#entry-title', [`k${number}`]);
      await tab.press('Edit');
      await tab.field.fill((await tab.field.inputValue()).replace(from, to));
      await tab.answering('accept', () => tab.press('Save'));
      await tab.says('Saved as revision');
      assert.strictEqual((await member.get(`k${number}`)).value, expected);
    }
  },

  /** Prints the times, which no assertion judges. */
  async a_megabyte_opens({ member, open }) {
    const json = JSON.stringify(Array.from({ length: 22000 }, (_, id) => ({ id, name: `grün ${id}`, tags: [1, 2] })));
    const values = { json, line: 'x'.repeat(1e6), lines: 'a line\r\n'.repeat(125000), bytes: Buffer.alloc(1e6, 0xfe) };
    for (const [key, value] of Object.entries(values)) await member.put(key, value);
    const tab = await open();
    for (const [key, value] of Object.entries(values)) {
      const row = await tab.item(key).elementHandle();
      const took = await row.evaluate(async (item) => {
        const frame = () => new Promise((drawn) => { requestAnimationFrame(() => setTimeout(drawn)); });
        const begin = performance.now();
        item.click();
        do await frame(); while (!document.getElementById('value'));
        await frame();
        return performance.now() - begin;
      });
      console.log(`${key}, ${Buffer.byteLength(value)} bytes: ${Math.round(took)} ms`);
      if (key === 'json') assert.strictEqual(await tab.page.locator('#value').textContent(), JSON.stringify(JSON.parse(json), null, 2));
    }
  },
};

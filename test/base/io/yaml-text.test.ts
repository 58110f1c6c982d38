// The accepted YAML subset. Aliases are refused, because a few lines can expand to gigabytes.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { dump } from 'js-yaml';
import { parseYaml } from '#base/io/yaml-text.ts';

test('an empty document is null', () => {
  for (const text of ['', '\n', '# nothing\n  # at all', '  \r\n#x\r\n']) {
    assert.equal(parseYaml(text), null, JSON.stringify(text));
  }
});

test('scalars follow YAML 1.2', () => {
  const text =
    'a: 1\nb: 1.5\nc: yes\nd: off\ne: 12:30\nf: 127.0.0.1:4001\ng: true\nh: ~\ni: 0o17\n';
  const expected = { a: 1, b: 1.5, c: 'yes', d: 'off', e: '12:30', f: '127.0.0.1:4001' };
  assert.deepEqual(parseYaml(text), { ...expected, g: true, h: null, i: 15 });
});

test('an error gives the reason and the line', () => {
  const cases: readonly (readonly [string, RegExp])[] = [
    ['a: 1\na: 2', /duplicated mapping key \(line 2\)/],
    ['a:\n\tb: 1', /tab characters .* \(line 2\)/],
    ['a: &x 1\nb: *x', /alias.* \(line 2\)/i],
    ['a: !!binary aGk=', /unknown scalar tag .* \(line 1\)/],
    ['a: 1\n---\nb: 2', /single document/],
    ["a: 'x", /unexpected end .* \(line 1\)/],
    [`${'['.repeat(200)}`, /nesting|depth/i],
  ];
  for (const [text, expected] of cases) {
    assert.throws(
      () => parseYaml(text),
      (error: Error) => {
        assert.match(error.message, expected);
        assert.doesNotMatch(error.message, /\n/);
        return true;
      },
    );
  }
});

test('values round-trip', () => {
  const value = { node: { name: 'n1', data: '/srv/a b' }, text: 'no', odd: '[::1]:4001', n: 7 };
  assert.deepEqual(parseYaml(dump(value)), value);
});

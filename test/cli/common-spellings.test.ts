// Input as people write it from habit is accepted, or gets a hint that leads to the right form.
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';
import { CodedError } from '#base/errors.ts';
import { parseMoment } from '#cli/backups/store-options.ts';
import { tokenCommand } from '#cli/users/token-commands.ts';
import { parsePermissions } from '#cli/users/user-options.ts';
import { configWith } from '#test/config/support.ts';

const hasHint = (pattern: RegExp) => (error: unknown) =>
  error instanceof CodedError && pattern.test(error.details.hint ?? '');

test('a time may be written as the console or git writes it, but needs its zone', () => {
  for (const text of ['2026-12-31 03:25:11 UTC', '2026-12-31 04:25:11 +0100'])
    assert.equal(parseMoment(text), Date.UTC(2026, 11, 31, 3, 25, 11));
  for (const text of ['2026-12-31 03:25:11', '2026-12-31 03:25:11 CET', '2026-02-31 03:25 UTC'])
    assert.throws(() => parseMoment(text), /with its zone/);
});

test('a size may have a unit, and is still held to its range', () => {
  const quotaOf = (text: string) => configWith({ 'db.quotaBytes': text }).db.quotaBytes;
  assert.deepEqual(['2GiB', '1.5 GB', '512Mi'].map(quotaOf), [2 ** 31, 1.5e9, 2 ** 29]);
  assert.throws(() => quotaOf('2G'), hasHint(/such as 512MiB/));
  assert.throws(() => configWith({ 'audit.fileBytes': '2GiB' }), hasHint(/to 1073741824/));
  assert.throws(() => configWith({ 'db.maxRows': '1KiB' }), { code: 'config_invalid' });
});

test('the permissions of other databases lead to those with the same meaning', () => {
  assert.throws(() => parsePermissions('read'), hasHint(/^Did you mean query\?/));
  assert.throws(() => parsePermissions('query,write'), hasHint(/^Did you mean execute\?/));
});

test('the guides state the lifetime that a token has by default', () => {
  const add = tokenCommand.commands.find((command) => command.name() === 'add');
  const days = Number(add?.getOptionValue('ttl')) / 86_400_000;
  for (const name of ['orms', 'users']) {
    const guide = readFileSync(new URL(`../../docs/guides/${name}.md`, import.meta.url), 'utf8');
    assert.ok(guide.includes(`expires after ${days} days`), name);
  }
});

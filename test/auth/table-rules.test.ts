// Which tables the rules of a user name.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { TableRules } from '#auth/principal.ts';

test('rules take names for equal as SQLite does: the case of ASCII, and no other', () => {
  const rules = new TableRules(['Löhne'], []);
  const lacked = (table: string): string | undefined =>
    rules.lackedBy({ access: 'read', reads: [table], writes: [] });
  assert.equal(lacked('löhne'), undefined);
  assert.equal(lacked('LöHNE'), undefined);
  // Another table, and so is one whose K is the sign for kelvin.
  assert.equal(lacked('LÖHNE'), 'read the table LÖHNE');
  assert.notEqual(
    new TableRules(['k'], []).lackedBy({ access: 'read', reads: ['\u212a'], writes: [] }),
    undefined,
  );
});

// Matching of table names in user rules.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { TableRules } from '#auth/principal.ts';

test('table names ignore only ASCII case, as in SQLite', () => {
  const rules = new TableRules(['Löhne'], []);
  const lacked = (table: string): string | undefined =>
    rules.deniedAction({ access: 'read', reads: [table], writes: [] });
  assert.equal(lacked('löhne'), undefined);
  assert.equal(lacked('LöHNE'), undefined);
  // A different table, as is one spelled with the Kelvin sign.
  assert.equal(lacked('LÖHNE'), 'read the table LÖHNE');
  assert.notEqual(
    new TableRules(['k'], []).deniedAction({ access: 'read', reads: ['\u212a'], writes: [] }),
    undefined,
  );
});

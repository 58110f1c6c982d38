// Matching of table names in user rules.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { TableRules } from '#security/auth/table-rules.ts';

test('table names ignore only ASCII case, as in SQLite', () => {
  const rules = new TableRules(['Löhne'], []);
  const deniedRead = (table: string): string | undefined =>
    rules.deniedAction({ access: 'read', reads: [table], writes: [] });
  assert.equal(deniedRead('löhne'), undefined);
  assert.equal(deniedRead('LöHNE'), undefined);
  // A different table, as is one spelled with the Kelvin sign.
  assert.equal(deniedRead('LÖHNE'), 'read the table LÖHNE');
  assert.notEqual(
    new TableRules(['k'], []).deniedAction({ access: 'read', reads: ['\u212a'], writes: [] }),
    undefined,
  );
});

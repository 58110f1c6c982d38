// The table of SQLite's versions agrees with the packages that a release ships.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { bindingNameOf, sqliteVersions } from '#base/sqlite-versions.ts';
import { sqliteBindings } from '../../tools/package/locked-packages.mjs';

test('a release ships a binding for each version in the table, and no other', () => {
  assert.deepEqual(sqliteBindings.toSorted(), sqliteVersions.map(bindingNameOf).toSorted());
});

test('the first version is the one that databases without a record have used', () => {
  assert.equal(sqliteVersions[0], '3.54.1');
});

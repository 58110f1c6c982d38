// The method tables of the seams between processes: two methods under one number would be taken for
// each other.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as frontAdminSeam from '#server/api/cluster-rpc.ts';
import * as frontSeam from '#server/api/node-rpc.ts';
import * as queriesSeam from '#server/api/queries-rpc.ts';
import * as usersSeam from '#server/api/users-rpc.ts';
import * as imageSeam from '#snapshot/snapshot-rpc.ts';
import * as readerSeam from '#workers/reader/reader-rpc.ts';
import * as writerSeam from '#workers/writer/writer-rpc.ts';

const kindsOf = (seam: Readonly<Record<string, unknown>>): readonly (readonly [number, string])[] =>
  Object.entries(seam).flatMap(([name, value]) => {
    if (typeof value !== 'object' || value === null || !('kind' in value)) return [];
    return typeof value.kind === 'number' ? [[value.kind, name] as const] : [];
  });

/** Over one pipe. */
const frontPipe = {
  ...frontSeam,
  ...frontAdminSeam,
  ...queriesSeam,
  ...usersSeam,
};

for (const [what, seam] of Object.entries({ frontPipe, imageSeam, readerSeam, writerSeam })) {
  test(`every method and event of ${what} has a number of its own, from 1 to 126`, () => {
    const kinds = kindsOf(seam);
    assert.ok(kinds.length > 2);
    const names = new Map<number, string>();
    for (const [kind, name] of kinds) {
      assert.equal(names.get(kind), undefined, `${kind} is also ${name}`);
      assert.ok(kind >= 1 && kind <= 126, name);
      names.set(kind, name);
    }
  });
}

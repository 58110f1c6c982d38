// Method numbers must be unique within each IPC channel.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as apiServerChannel from '#server/api/node-rpc.ts';
import * as snapshotChannel from '#snapshot/snapshot-rpc.ts';
import * as readerChannel from '#workers/reader/reader-rpc.ts';
import * as writerChannel from '#workers/writer/writer-rpc.ts';

const kindsOf = (
  channel: Readonly<Record<string, unknown>>,
): readonly (readonly [number, string])[] =>
  Object.entries(channel).flatMap(([name, value]) => {
    if (typeof value !== 'object' || value === null || !('kind' in value)) return [];
    return typeof value.kind === 'number' ? [[value.kind, name] as const] : [];
  });

for (const [what, channel] of Object.entries({
  apiServerChannel,
  snapshotChannel,
  readerChannel,
  writerChannel,
})) {
  test(`every method and event of ${what} has a unique number from 1 to 126`, () => {
    const kinds = kindsOf(channel);
    assert.ok(kinds.length > 2);
    const names = new Map<number, string>();
    for (const [kind, name] of kinds) {
      assert.equal(names.get(kind), undefined, `${kind} is also ${name}`);
      assert.ok(kind >= 1 && kind <= 126, name);
      names.set(kind, name);
    }
  });
}

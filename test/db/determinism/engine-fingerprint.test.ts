// The fingerprint with which nodes check that they compute the same results.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { temporaryDirectory, writerIn } from '#test/db/support.ts';

test('the fingerprint is stable and covers version, source, options, functions, extensions, architecture and arithmetic', (t) => {
  const engine = (): string => writerIn(t, temporaryDirectory(t)).state.fingerprint;
  const line = engine();
  assert.match(
    line,
    /^sqlite=3\.\d+\.\d+ source=[0-9a-f]{16} options=[0-9a-f]{16} functions=[0-9a-f]{16} extensions=[0-9a-f]{16} arch=\w+ floats=[0-9a-f]{16}$/,
  );
  assert.ok(line.length < 200, 'it must fit in a peer handshake');
  assert.equal(engine(), line);
});

test('floating-point results match the recorded digest', (t) => {
  const floats = /floats=(\w+)/.exec(writerIn(t, temporaryDirectory(t)).state.fingerprint)?.[1];
  // Nodes with different digests refuse each other, so a change breaks rolling upgrades.
  assert.equal(floats, 'fa8fdd762889589d');
});

// Compatibility of SQLite engine fingerprints.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { nodeNameFrom, storeIdFrom } from '#base/identity/names.ts';
import { EngineFingerprints, engineRefusal } from '#cluster/peers/sqlite-versions.ts';
import type { PeerIdentity } from '#replication/transport/transport.ts';

const own = 'sqlite=3.54.1 source=aa options=bb extensions=ee arch=x64 floats=cc';

const peer = (engine: string): PeerIdentity => ({
  name: nodeNameFrom('n2'),
  keyPin: '',
  serial: '',
  issuer: '',
  notAfterMs: 0,
  storeId: storeIdFrom('0'.repeat(32)),
  engine,
  address: '',
});

const admitted = { kind: 'admitted' } as const;

test('a different architecture or arithmetic is refused, but a different version is not', () => {
  const refusal = engineRefusal(own, own.replace('x64', 'arm64')) ?? '';
  assert.match(refusal, /arch arm64, this node's x64/);
  assert.match(engineRefusal(own, own.replace('cc', 'dd')) ?? '', /floats dd, this node's cc/);
  const newer = own.replace('3.54.1', '3.55.0').replace('aa', 'ab').replace('bb', 'ba');
  assert.equal(engineRefusal(own, newer), undefined);
});

test('a peer with an empty or unrecognized fingerprint is admitted', () => {
  for (const engine of ['', 'something else', 'arch', '=', 'sqlite=3.53.0']) {
    assert.equal(engineRefusal(own, engine), undefined, engine);
  }
});

test('differing engines are listed and other refusals are preserved', () => {
  const engines = new EngineFingerprints(own);
  assert.equal(engines.admit(peer(own), admitted), admitted);
  assert.deepEqual([...engines.others], []);
  const newer = own.replace('ee', 'ef');
  assert.equal(engines.admit(peer(newer), admitted), admitted);
  assert.deepEqual([...engines.others], [['n2', newer]]);
  const refused = { kind: 'refused', reason: 'removed' } as const;
  assert.equal(engines.admit(peer(own.replace('x64', 'arm64')), refused), refused);
  assert.equal(engines.admit(peer(own.replace('x64', 'arm64')), admitted).kind, 'refused');
});

test('across a switch of SQLite, only the architecture and the extensions are compared', () => {
  const switched = own.replace('3.54.1', '3.55.0').replace('aa', 'ab').replace('cc', 'dd');
  const engines = new EngineFingerprints(own);
  assert.deepEqual(engines.sqliteVersionsOf('n2'), ['3.54.1']);
  engines.admit(peer(`${own} has=3.54.1,3.55.0`), admitted);
  assert.deepEqual(engines.sqliteVersionsOf('n2'), ['3.54.1', '3.55.0']);
  assert.equal(engines.others.size, 0);
  engines.own = switched;
  assert.equal(engines.others.size, 0);
  assert.equal(engines.admit(peer(own.replace('ee', 'ef')), admitted), admitted);
  assert.equal(engines.others.size, 1);
  for (const engine of [own.replace('x64', 'arm64'), switched.replace('dd', 'cc')])
    assert.equal(engines.admit(peer(engine), admitted).kind, 'refused');
});

// Which hosts the certificates of a joining node may name.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { certifiedHosts } from '#cli/admission/certified-hosts.ts';

const node = (name: string, peer: string, api = peer) => ({
  name,
  peerAddress: `${peer}:4002`,
  apiUrl: `https://${api}:443`,
});
const members = [node('n1', 'n1.lan', 'db.lan'), node('n2', '[fd00::2]'), node('n3', '127.0.0.1')];
const evidence = { named: [], wasReached: true, members };

test('JOIN-01 a host is certified if the node was reached there or the operator named it', () => {
  assert.deepEqual(certifiedHosts(node('r1', 'r1.lan'), evidence), ['r1.lan']);
  const withUnverifiedHost = node('r1', 'r1.lan', 'db.example.com');
  assert.throws(
    () => certifiedHosts(withUnverifiedHost, evidence),
    /db.example.com, which could not be verified/,
  );
  assert.deepEqual(certifiedHosts(withUnverifiedHost, { ...evidence, named: ['db.example.com'] }), [
    'r1.lan',
    'db.example.com',
  ]);
});

test('JOIN-01 the host of another member must be named, in any spelling, except loopback', () => {
  for (const host of ['n1.lan', 'N1.LAN.', 'db.lan', '[fd00:0::02]']) {
    assert.throws(() => certifiedHosts(node('r1', host), evidence), /belongs to n[12]/, host);
  }
  assert.deepEqual(certifiedHosts(node('r1', 'n1.lan'), { ...evidence, named: ['n1.lan'] }), [
    'n1.lan',
  ]);
  assert.deepEqual(certifiedHosts(node('r1', '127.0.0.1'), evidence), ['127.0.0.1']);
  assert.deepEqual(
    certifiedHosts(node('n1', 'n1.lan'), evidence),
    ['n1.lan'],
    'a repeated request',
  );
});

test('JOIN-01 a request in a file verifies no host', () => {
  assert.throws(() => certifiedHosts(node('r1', 'r1.lan'), { ...evidence, wasReached: false }), {
    code: 'permission_denied',
  });
});

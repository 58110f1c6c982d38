// Formatting and parsing of certificate URIs.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { certificateUriOf, identityFromUri } from '#base/identity/certificate-uri.ts';
import { clusterIdFrom, nodeNameFrom, userNameFrom } from '#base/identity/names.ts';

const cluster = clusterIdFrom('0123456789abcdef0123456789abcdef');

test('a node identity round-trips', () => {
  const identity = { kind: 'node', cluster, name: nodeNameFrom('n1') } as const;
  assert.deepEqual(identityFromUri(certificateUriOf(identity)), identity);
});

test('a user identity round-trips', () => {
  const identity = { kind: 'user', cluster, name: userNameFrom('Ada.L@example') } as const;
  assert.deepEqual(identityFromUri(certificateUriOf(identity)), identity);
});

test('ID-02 a non-canonical URI has no identity', () => {
  const id = String(cluster);
  for (const uri of [
    `spiffe://${id.toUpperCase()}/node/n1`,
    `spiffe://${id}/node/../node/n1`,
    `spiffe://${id}/node/%6e1`,
    `spiffe://${id}/node/n1/`,
    `spiffe://${id}/node/n1?x`,
    `spiffe://${id}/node/n1#x`,
    `spiffe://${id}/node/N1`,
    `spiffe://${id}/node/`,
    `spiffe://${id}/user/..`,
    `spiffe://${id}/admin/n1`,
    `spiffe://${id}:443/node/n1`,
    `https://${id}/node/n1`,
    `spiffe://${id}/node/n1, URI:spiffe://${id}/node/n2`,
    ` spiffe://${id}/node/n1`,
    `spiffe://${id}/node/n1\n`,
    '',
  ]) {
    assert.equal(identityFromUri(uri), undefined, uri);
  }
});

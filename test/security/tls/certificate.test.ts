// Validation of the Host header.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { nodeNameFrom } from '#base/identity/names.ts';
import { knownHosts } from '#security/tls/certificate.ts';
import { testCluster as cluster } from '#test/http/test-api-server.ts';
import { createAuthority, issueNode } from '#test/security/tls/test-pki.ts';

const authority = createAuthority({ kind: 'peer', cluster });
const certificateFor = (...hosts: readonly string[]): string =>
  issueNode({ authority, cluster, name: nodeNameFrom('n1'), hosts }).certificate;

test('HOST-01 only certificate names, configured names and loopback are allowed hosts', () => {
  let certificate = certificateFor('db.example.com', '10.0.0.1');
  const isKnown = knownHosts(['proxy.example'], () => certificate);
  const known = ['db.example.com', '10.0.0.1', 'proxy.example', 'localhost', '::1'];
  const others = ['evil.example', '.example.com', 'x.db.example.com', '10.0.0.2', '', 'a b', ':'];
  assert.deepEqual([...known, ...others].filter(isKnown), known);
  certificate = certificateFor('new.example.com');
  assert.deepEqual(['db.example.com', 'new.example.com'].filter(isKnown), ['new.example.com']);
});

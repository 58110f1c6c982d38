// Validation of DNS names and IP addresses.
import assert from 'node:assert/strict';
import { X509Certificate } from 'node:crypto';
import { test } from 'node:test';
import { parseHosts } from '#certs-tool/pki/host.ts';
import { clientCa, cluster, now } from '#test/certs-tool/fixture.ts';
import { issueHttps } from '#test/security/tls/test-pki.ts';
import { fc } from '#test/support/seeded-fast-check.ts';

const normalize = (host: string): string | undefined => parseHosts([host])[0];

test('DNS names are lowercased and addresses are canonicalized', () => {
  for (const [input, expected] of [
    ['N1.Example.COM', 'n1.example.com'],
    ['localhost', 'localhost'],
    ['1a.example', '1a.example'],
    ['10.0.0.1', '10.0.0.1'],
    ['FE80:0:0:0::0001', 'fe80::1'],
    ['::', '::'],
    ['::ffff:10.0.0.1', '::ffff:a00:1'],
    ['2001:db8::8:800:200c:417a', '2001:db8::8:800:200c:417a'],
  ] as const) {
    assert.equal(normalize(input), expected);
  }
});

test('a certificate matches the IPv6 address that it was issued for', async () => {
  // Zeros are frequent, because the canonical notation abbreviates them.
  const group = fc.oneof(fc.constant(0), fc.integer({ min: 0, max: 0xffff }));
  await fc.assert(
    fc.property(fc.array(group, { minLength: 8, maxLength: 8 }), (groups) => {
      const address = groups.map((one) => one.toString(16)).join(':');
      const { certificate } = issueHttps({ authority: clientCa, cluster, now, hosts: [address] });
      assert.ok(new X509Certificate(certificate).checkIP(address));
    }),
    { numRuns: 200, examples: [[[0, 0, 0, 0, 0, 0, 0, 0]], [[1, 0, 0, 0, 0, 0, 0, 0]]] },
  );
});

test('TLS-27 invalid host names and addresses are rejected', () => {
  for (const host of [
    '*.example.com',
    'n*.example.com',
    'n1.example.com.',
    '.example.com',
    'a..b',
    '-a.example',
    'a-.example',
    'under_score',
    'n1:4001',
    '[::1]',
    'fe80::1%eth0',
    '10.0.0',
    '10.0.0.256',
    '1',
    'a.0x7f',
    'n1,DNS:n2',
    'n1 n2',
    'n1\n',
    'ünï.example',
    'https://n1',
    '',
    'a'.repeat(64),
    `${'a.'.repeat(127)}a`,
  ]) {
    assert.throws(() => parseHosts([host]), { code: 'config_invalid' }, JSON.stringify(host));
  }
});

test('an empty or oversized host list is rejected, and duplicates count once', () => {
  assert.throws(() => parseHosts([]), { code: 'config_invalid' });
  const many = Array.from({ length: 65 }, (_, index) => `n${index}.example`);
  assert.throws(() => parseHosts(many), { code: 'config_invalid' });
  assert.equal(parseHosts([...many.slice(1), 'N1.example']).length, 64);
});

// Parsing and validation of the arguments of `init`, `admit` and `join`.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { durationIn } from '#base/command-line/parsers.ts';
import { nodeNameFrom } from '#base/identity/names.ts';
import { fingerprintOf } from '#cli/admission/confirmation.ts';
import { nodeAddresses } from '#cli/admission/node-location.ts';
import { formatMemberConfig } from '#cli/admission/prepare-first-node.ts';
import { parseConfig } from '#config/config.ts';

test('a duration needs a unit and must be in range; the error gives the range', () => {
  const parse = durationIn('1s', '60m');
  assert.equal(parse('15m'), 900_000);
  assert.equal(parse('1s'), 1000);
  assert.equal(parse('1m30.5s'), 90_500);
  assert.equal(parse('1h'), 3_600_000);
  for (const invalid of ['', '15', 'm', '0s', '61m', '2h', '1d', '-1m', '1.5h', ' 1m']) {
    assert.throws(() => parse(invalid), { message: 'Use 1s to 60m.' }, invalid);
  }
});

test('a fingerprint has six words and matches the published proquint examples', () => {
  // 127.0.0.1 and 63.84.220.193 in Wilkerson's paper.
  assert.equal(
    fingerprintOf(`7f0000013f54dcc1${'0'.repeat(48)}`),
    'lusab babad gutih tugad babab babab',
  );
});

test('an IP address listens on itself, a host name on all addresses, and both are advertised', () => {
  const address = nodeAddresses('::1', 4001, 4002);
  assert.deepEqual(address.peerListen, { host: '::1', port: 4002 });
  assert.equal(address.peerAddress, '[::1]:4002');
  const name = nodeAddresses('n1.lan', 4001, 4002);
  assert.deepEqual(name.httpListen, { host: '::', port: 4001 });
  assert.equal(name.httpAddress, 'n1.lan:4001');
  assert.deepEqual(name.httpsHosts, ['n1.lan', '127.0.0.1', 'localhost']);
  for (const invalid of ['n1.lan:4002', 'https://n1', '', 'n 1']) {
    assert.throws(() => nodeAddresses(invalid, 4001, 4002), { code: 'config_invalid' }, invalid);
  }
});

test('a wildcard address cannot be advertised', () => {
  for (const host of ['0.0.0.0', '::', '0', '0:0:0:0:0:0:0:0', '::0', '::0.0.0.0']) {
    assert.throws(() => nodeAddresses(host, 4001, 4002), { code: 'config_invalid' }, host);
  }
  for (const host of ['10.0.0.0', '::1', '0.lan', '0.0.0.1']) nodeAddresses(host, 4001, 4002);
});

test('colliding ports are rejected before a token is spent', () => {
  const peerConflict = {
    code: 'config_invalid',
    message: /http\.listen and peer\.listen are both/,
  };
  assert.throws(() => nodeAddresses('127.0.0.1', 4001, 4001), peerConflict);
  const joinConflict = {
    code: 'config_invalid',
    message: /http\.listen and join\.listen are both/,
  };
  assert.throws(() => nodeAddresses('n1.lan', 4002, 4001), joinConflict);
  nodeAddresses('n1.lan', 4003, 4001);
});

test('the configuration that is written is read back with the same addresses', () => {
  for (const host of ['n1.lan', '192.0.2.1', '::1']) {
    const addresses = nodeAddresses(host, 4001, 4002);
    const text = formatMemberConfig('stockade init', nodeNameFrom('n1'), addresses, undefined);
    const file = { path: '/srv/n1/node.yaml', text };
    const config = parseConfig({ flags: new Map(), environment: {}, file });
    assert.equal(config.givenTexts['db.foreignKeys'], undefined);
    assert.deepEqual(config.peer.listen, addresses.peerListen, host);
    assert.deepEqual(config.peer.advertise, { host, port: 4002 }, host);
    assert.deepEqual(config.http.advertise, { host, port: 4001 }, host);
    assert.deepEqual(config.join.listen, { ...addresses.peerListen, port: 4003 }, host);
  }
});

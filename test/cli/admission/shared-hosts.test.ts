// The hosts that `admit` gives a new voter, and that `check` misses in a voter's certificate.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { sharedHostsOf } from '#cli/admission/shared-hosts.ts';
import { checkHosts } from '#cli/check/check-hosts.ts';
import type { Report } from '#cluster/renewal/renewal-messages.ts';

const voter = (name: string, ...hosts: string[]) => ({
  name,
  role: 'voter' as const,
  up: true,
  keyPin: '',
  peerAddress: `${name}.lan:4002`,
  apiUrl: `https://${name}.lan:4001`,
  hosts: [`${name}.lan`, ...hosts, '127.0.0.1', 'localhost'],
});

test('a new voter gets the hosts that all voters have, and none of a single voter’s own', () => {
  const [n1, n2] = [voter('n1', 'db.lan', '10.0.0.9', 'n1.org'), voter('n2', 'db.lan', '10.0.0.9')];
  assert.deepEqual(sharedHostsOf([n1, n2]), ['db.lan', '10.0.0.9']);
  assert.deepEqual(sharedHostsOf([n1]), ['db.lan', '10.0.0.9']);
  assert.deepEqual(sharedHostsOf([n1, n2, voter('n3', 'db.lan')]), ['db.lan']);
  assert.deepEqual(sharedHostsOf([]), []);
});

const check = (voters: readonly ReturnType<typeof voter>[], silent = ''): readonly string[] => {
  const none = { peer: '', https: '' };
  const reports = voters
    .filter(({ name }) => name !== silent)
    .map(({ name, hosts }): [string, Report] => [
      name,
      {
        wallMs: 0,
        certificates: none,
        httpsNames: hosts.map((host) => `DNS:${host}`).join(', '),
        nextKeys: none,
        trust: { peer: '', client: '' },
        linkIssuers: [],
      },
    ]);
  return checkHosts(voters, reports).map(({ state, detail }) => `${state} ${detail.split(':')[0]}`);
};

test('check names each voter that lacks a host of the cluster, even if only one has it', () => {
  assert.deepEqual(check([voter('n1', 'db.lan'), voter('n2'), voter('n3')]), [
    'weak the HTTPS certificate of n2 lacks db.lan',
    'weak the HTTPS certificate of n3 lacks db.lan',
  ]);
  assert.deepEqual(check([voter('n1', '10.0.0.9'), voter('n2', '10.0.0.9'), voter('n3')]), [
    'weak the HTTPS certificate of n3 lacks 10.0.0.9',
  ]);
});

test('check accepts the other names of one machine, and says which voter it has not compared', () => {
  const voters = [voter('n1', 'db.lan', 'n1.org'), voter('n2', 'db.lan', '10.0.0.2')];
  assert.deepEqual(check(voters), ['ok all HTTPS certificates name db.lan']);
  assert.deepEqual(check(voters, 'n2'), ['unchecked n2 did not report']);
});

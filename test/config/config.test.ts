// Configuration: precedence, unknown names, bounds, relative paths.
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';
import { CodedError } from '#base/errors.ts';
import { version } from '#base/version.ts';
import {
  type ConfigSources,
  formatAddress,
  parseConfig,
  unknownVariables,
} from '#config/config.ts';
import { minimalYaml } from './support.ts';

const sources = (overrides: Partial<ConfigSources> = {}): ConfigSources => ({
  flags: new Map(),
  environment: {},
  file: { path: '/srv/stockade/node.yaml', text: minimalYaml },
  ...overrides,
});

const configErrorFor = (overrides: Partial<ConfigSources>): CodedError => {
  try {
    parseConfig(sources(overrides));
  } catch (error) {
    if (error instanceof CodedError) return error;
    throw error;
  }
  throw new Error('it was accepted');
};

test('paths are relative to the configuration file, and omitted settings get defaults', () => {
  const config = parseConfig(sources());
  assert.equal(config.node.data, '/srv/stockade/data');
  assert.equal(config.auth.file, '/etc/auth.json');
  assert.equal(formatAddress(config.http.listen), '127.0.0.1:4001');
  assert.equal(formatAddress(config.http.advertise), '127.0.0.1:4001');
  assert.equal(config.http.clientCa, undefined);
});

test('the precedence is flags, environment, file, defaults', () => {
  const file = { path: '/x/node.yaml', text: `${minimalYaml}\nraft: { heartbeatMs: 101 }` };
  const environment = { STOCKADE_RAFT_HEARTBEAT_MS: '102', HOME: '/root' };
  const flags = new Map([['raft.heartbeatMs', '103']]);
  assert.equal(parseConfig(sources({ file })).raft.heartbeatMs, 101);
  assert.equal(parseConfig(sources({ file, environment })).raft.heartbeatMs, 102);
  assert.equal(parseConfig(sources({ file, environment, flags })).raft.heartbeatMs, 103);
});

test('two listeners cannot share a port, on the same host or through a wildcard', () => {
  const errorMessage = (settings: readonly [string, string][]): string =>
    configErrorFor({ flags: new Map(settings) }).message;
  assert.match(
    errorMessage([['peer.listen', '127.0.0.1:4001']]),
    /^http\.listen and peer\.listen are both/,
  );
  assert.match(errorMessage([['peer.listen', '0.0.0.0:4001']]), /^http\.listen and peer\.listen/);
  assert.match(errorMessage([['peer.listen', 'localhost:4001']]), /^http\.listen and peer\.listen/);
  // The join listener defaults to the port after the peer port.
  assert.match(errorMessage([['peer.listen', '127.0.0.1:4000']]), /^http\.listen and join\.listen/);
  const join = (address: string): string => errorMessage([['join.listen', address]]);
  assert.match(join('127.0.0.1:4001'), /^http\.listen and join\.listen/);
  assert.match(join('127.0.0.1:4002'), /^peer\.listen and join\.listen/);
  const distinct = [
    ['peer.listen', '127.0.0.2:4001'],
    ['join.listen', '127.0.0.1:0'],
  ] as const;
  parseConfig(sources({ flags: new Map(distinct) }));
  parseConfig(
    sources({
      flags: new Map([
        ['peer.listen', '127.0.0.1:0'],
        ['http.listen', '127.0.0.1:0'],
      ]),
    }),
  );
});

test('an unknown key from any source is refused with a suggestion', () => {
  const file = { path: '/x/node.yaml', text: `${minimalYaml}\nraft: { heartbeetMs: 1 }` };
  assert.match(configErrorFor({ file }).details.hint ?? '', /raft\.heartbeatMs/);
  const environment = { STOCKADE_HTTP_LISTN: 'x' };
  assert.match(configErrorFor({ environment }).details.hint ?? '', /STOCKADE_HTTP_LISTEN/);
  const flags = new Map([['htp.listen', 'x']]);
  assert.match(configErrorFor({ flags }).details.hint ?? '', /http\.listen/);
});

test('a missing setting, invalid number or invalid address gives an error with a hint', () => {
  const file = { path: '/x/node.yaml', text: minimalYaml.replace('name: n1, ', '') };
  assert.match(configErrorFor({ file }).message, /node\.name is not set/);
  const short = configErrorFor({ flags: new Map([['raft.heartbeatMs', '1']]) });
  assert.match(short.details.hint ?? '', /10 to 10000/);
  const address = configErrorFor({ flags: new Map([['http.listen', 'https://x:1']]) });
  assert.match(address.details.hint ?? '', /host:port/);
  const flag = configErrorFor({ flags: new Map([['db.foreignKeys', 'yes']]) });
  assert.match(flag.details.hint ?? '', /true or false/);
});

test('invalid YAML, duplicate keys and lists are refused', () => {
  for (const text of ['{', 'node: {name: a}\nnode: {name: b}', 'node: { name: [a] }', 'x: *y']) {
    assert.equal(
      configErrorFor({ file: { path: '/x/node.yaml', text } }).code,
      'config_invalid',
      text,
    );
  }
});

test('a section may have only comments, and a list of addresses may be a YAML list', () => {
  const parse = (more: string) =>
    parseConfig(sources({ file: { path: '/x/node.yaml', text: minimalYaml + more } }));
  assert.deepEqual(parse('db:\n  # maxBytes: 1GB\n').db, parse('').db);
  assert.deepEqual(
    parse('cluster:\n  join:\n    - a:4002\n    - b:4002\n').cluster,
    parse('cluster:\n  join: a:4002,b:4002\n').cluster,
  );
  assert.throws(() => parse('bd:\n  # maxBytes: 1GB\n'), /there is no setting bd/);
});

test('the version matches package.json', () => {
  const manifest: unknown = JSON.parse(
    readFileSync(new URL('../../package.json', import.meta.url), 'utf8'),
  );
  assert.deepEqual((manifest as { version: string }).version, version);
});

test('origins must be in the form that browsers send', () => {
  const origins = (text: string): readonly string[] =>
    parseConfig(sources({ flags: new Map([['http.allowOrigins', text]]) })).http.allowOrigins;
  assert.deepEqual(origins(''), []);
  assert.deepEqual(origins('https://a.example, http://b.example:8080'), [
    'https://a.example',
    'http://b.example:8080',
  ]);
  for (const invalid of [
    '*',
    'null',
    'https://A.example',
    'https://a.example/',
    'a.example',
    'https://a,',
  ]) {
    const { message } = configErrorFor({ flags: new Map([['http.allowOrigins', invalid]]) });
    assert.match(message, /http\.allowOrigins contains/, invalid);
  }
});

test('the queue settings and compat.statusCodes are parsed', () => {
  assert.deepEqual(parseConfig(sources()).queue, {
    depth: 1024,
    batch: 128,
    timeoutMs: 50,
    transaction: false,
  });
  assert.equal(parseConfig(sources()).compat.statusCodes, false);
  const flags = new Map([
    ['queue.transaction', 'true'],
    ['compat.statusCodes', 'true'],
  ]);
  const { queue, compat } = parseConfig(sources({ flags }));
  assert.deepEqual([queue.transaction, compat.statusCodes], [true, true]);
});

test('a duration is "off", or a number with a unit within its bounds', () => {
  const voterMs = (text: string): number | undefined =>
    parseConfig(sources({ flags: new Map([['cluster.reap.voter', text]]) })).cluster.reap.voter;
  assert.deepEqual(
    [voterMs('off'), voterMs('90s'), voterMs('24h')],
    [undefined, 90_000, 86_400_000],
  );
  for (const invalid of ['0', '0h', '4s', '30', '1y', '10000h', '']) {
    const { message } = configErrorFor({ flags: new Map([['cluster.reap.voter', invalid]]) });
    assert.match(message, /cluster\.reap\.voter is/, invalid);
  }
});

test('CFG-01 insecure.anonymous is off by default, excludes administration and requires loopback', () => {
  const withAnonymous = (value: string, listen = '127.0.0.1:4001'): Partial<ConfigSources> => ({
    flags: new Map([
      ['insecure.anonymous', value],
      ['http.listen', listen],
    ]),
  });
  assert.deepEqual(parseConfig(sources()).insecure.anonymous, []);
  assert.deepEqual(parseConfig(sources(withAnonymous('query, status'))).insecure.anonymous, [
    'query',
    'status',
  ]);
  assert.deepEqual(parseConfig(sources(withAnonymous('query', '[::1]:4001'))).insecure.anonymous, [
    'query',
  ]);
  for (const listen of ['0.0.0.0:4001', '192.0.2.1:4001', '[::]:4001', 'localhost:4001']) {
    assert.match(configErrorFor(withAnonymous('query', listen)).message, /not on loopback/, listen);
    assert.deepEqual(parseConfig(sources(withAnonymous('', listen))).insecure.anonymous, []);
  }
  for (const value of ['all', 'admin', 'query,admin', 'nothing', 'query,']) {
    assert.match(
      configErrorFor(withAnonymous(value)).message,
      /insecure\.anonymous contains the invalid value/,
      value,
    );
  }
});

test('contradictory discovery settings are refused with a hint', () => {
  const errorMessage = (entries: readonly [string, string][]): string =>
    configErrorFor({ flags: new Map(entries) }).message;
  const expect: [string, string] = ['cluster.bootstrapExpect', '3'];
  assert.match(errorMessage([expect]), /requires a way to find the other nodes/);
  assert.match(
    errorMessage([['cluster.join', 'n1']]),
    /cluster\.join contains the invalid value "n1"/,
  );
  const dns: [string, string] = ['cluster.discovery.mode', 'dns'];
  assert.match(errorMessage([dns]), /cluster\.discovery\.name is not set/);
  assert.match(
    errorMessage([['cluster.discovery.mode', 'etcd']]),
    /cluster\.discovery\.config is not set/,
  );
  const dnsName: [string, string] = ['cluster.discovery.name', 'peers.example'];
  assert.match(errorMessage([dns, dnsName, ['cluster.join', 'n1:4002']]), /are both set/);
  const wildcard: [string, string][] = [['peer.listen', '0.0.0.0:4002'], dns, dnsName, expect];
  assert.match(errorMessage(wildcard), /cannot reach this node at 0\.0\.0\.0/);
  const { cluster } = parseConfig(sources({ flags: new Map([dns, dnsName, expect]) }));
  assert.deepEqual([cluster.bootstrapExpect, cluster.discovery.name], [3, 'peers.example']);
});

test('the variables of Kubernetes Services and other programs do not stop a node', () => {
  const environment = {
    STOCKADE_PORT: 'tcp://10.96.0.7:4001',
    STOCKADE_SERVICE_HOST: '10.96.0.7',
    STOCKADE_SERVICE_PORT_HTTPS: '4001',
    STOCKADE_PORT_4001_TCP_ADDR: '10.96.0.7',
    STOCKADE_DB_PORT: 'tcp://10.96.0.8:4001',
    STOCKADE_DB_SERVICE_PORT: '4001',
    STOCKADE_VERSION: '1',
  };
  parseConfig({ flags: new Map(), environment, file: { path: '/x/node.yaml', text: minimalYaml } });
  assert.deepEqual(unknownVariables(environment), ['STOCKADE_VERSION']);
  assert.match(
    configErrorFor({ environment: { STOCKADE_HTTP_PORT: '4001' } }).message,
    /any setting/,
  );
});

test('mandatory client certificates need a client CA', () => {
  const flags = new Map(Object.entries({ 'http.verifyClient': 'true', 'http.clientCa': '' }));
  assert.match(configErrorFor({ flags }).message, /http\.clientCa is not/);
});

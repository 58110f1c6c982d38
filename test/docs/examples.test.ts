// The examples in config/ are valid, complete, and safe to copy unchanged.
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { parseYaml } from '#base/io/yaml-text.ts';
import { parseConfig } from '#config/config.ts';

const example = (name: string): string =>
  readFileSync(join(import.meta.dirname, '..', '..', 'config', name), 'utf8');

/** The dotted keys of all leaf settings. */
const keysOf = (value: unknown, path = ''): readonly string[] =>
  typeof value === 'object' && value !== null && !Array.isArray(value)
    ? Object.entries(value).flatMap(([key, inner]) =>
        keysOf(inner, path === '' ? key : `${path}.${key}`),
      )
    : [path];

test('config/node.yaml sets everything that has no default', () => {
  const keys = new Set(keysOf(parseYaml(example('node.yaml'))));
  for (const key of [
    'node.name',
    'node.data',
    'auth.file',
    'http.certificate',
    'http.key',
    'peer.certificate',
    'peer.key',
    'peer.ca',
    'audit.file',
  ]) {
    assert.ok(keys.has(key), key);
  }
});

test('config/node.yaml is valid, also with its defaults uncommented', () => {
  const text = example('node.yaml');
  const uncommented = text.replaceAll(/^( *)# ( *[a-z]\w*:)/gm, '$1$2');
  const [original, withDefaults] = [text, uncommented].map((yaml) =>
    parseConfig({
      flags: new Map(),
      environment: {},
      file: { path: '/var/lib/stockade/node/node.yaml', text: yaml },
    }),
  );
  assert.notEqual(uncommented, text);
  assert.equal(original?.cluster.join.length, 3);
  assert.deepEqual(
    { ...withDefaults, givenTexts: original?.givenTexts },
    original,
    'the commented values are the defaults',
  );
});

test('config/node.yaml turns nothing insecure on, not even as a comment', () => {
  assert.doesNotMatch(example('node.yaml'), /insecure|compat/);
});

/** A user of the auth file. */
interface User {
  readonly username: string;
  readonly password: string;
  readonly perms: readonly string[];
}

test('the placeholders in config/auth.json cannot be used to log in', () => {
  const users = JSON.parse(example('auth.json')) as readonly User[];
  for (const { username, password, perms } of users) {
    assert.ok(perms.length > 0);
    assert.match(password, /^REPLACE THIS: /);
    // Passwords are limited to 72 bytes, so the placeholder is not a plaintext password either.
    assert.ok(Buffer.byteLength(password) > 72, username);
  }
  assert.deepEqual(
    users.filter(({ perms }) => perms.includes('all')).map(({ username }) => username),
    ['admin'],
  );
});

test('config/stockade.service keeps the restrictions that the threat model counts on', () => {
  const lines = new Set(example('stockade.service').split('\n'));
  for (const line of [
    'User=stockade',
    'NoNewPrivileges=yes',
    'ProtectSystem=strict',
    'PrivateTmp=yes',
    'UMask=0077',
    'StateDirectoryMode=0700',
    'CapabilityBoundingSet=',
    'LimitCORE=0',
    'SystemCallFilter=@system-service',
    'RestrictAddressFamilies=AF_INET AF_INET6 AF_UNIX',
    'RestartPreventExitStatus=2 78',
    'KillMode=mixed',
  ]) {
    assert.ok(lines.has(line), line);
  }
  assert.ok([...lines].some((line) => /^MemoryMax=\d+[MG]$/.test(line)));
});

test('the Helm chart has the version of the package', () => {
  const { version } = JSON.parse(example('../package.json')) as { version: string };
  assert.partialDeepStrictEqual(parseYaml(example('helm/stockade/Chart.yaml')), {
    version,
    appVersion: version,
  });
});

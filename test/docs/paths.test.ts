// The systemd unit, config/node.yaml, the manual and the commands' examples agree on their paths.
import assert from 'node:assert/strict';
import { globSync, readFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { test } from 'node:test';
import { nodeDirectory } from '#cli/cluster/node-directory.ts';
import { parseConfig } from '#config/config.ts';

const root = join(import.meta.dirname, '..', '..');
const read = (path: string): string => readFileSync(join(root, path), 'utf8');

/** The first group of each match. Fails if there is none, which would make a test vacuous. */
const findAll = (text: string, pattern: RegExp): readonly string[] => {
  const found = [...text.matchAll(pattern)].map(([, value = '']) => value);
  assert.notDeepEqual(found, [], `nothing matches ${pattern}`);
  return found;
};

const unit = read('config/stockade.service');
const [configPath = ''] = findAll(unit, /^ExecStart=.* --config (\S+)/gm);
const node = nodeDirectory(dirname(configPath));
const writable = [
  ...findAll(unit, /^StateDirectory=(\S+)/gm).map((name) => `/var/lib/${name}`),
  ...findAll(unit, /^ReadWritePaths=-?(\S+)/gm),
];
const isReadOnly = (path: string): boolean =>
  !writable.some((directory) => `${path}/`.startsWith(`${directory}/`));

const sources = ['README.md', 'docs/**/*.md', 'config/*.{yaml,service}', 'src/cli/**/*.ts'];
const manual = globSync(sources, { cwd: root }).map(read).join('\n');

test('under the unit, a node with config/node.yaml can write every file that it maintains', () => {
  const text = read('config/node.yaml');
  assert.deepEqual(findAll(text, /Copy to (\S+yaml)/g), [configPath]);
  const file = { path: configPath, text };
  const config = parseConfig({ flags: new Map(), environment: {}, file });
  const { http, peer, auth, audit } = config;
  const certificates = [http.certificate, http.clientCa ?? '', peer.certificate, peer.ca];
  const paths = [config.node.data, auth.file, audit.file, http.key, peer.key, ...certificates];
  assert.deepEqual(paths.filter(isReadOnly), []);
  assert.equal(config.node.data, node.data);
});

test('under the unit, a node can write to the directory stores of the manual', () => {
  const stores = findAll(manual, /"type": "directory",\s+"path": "(\/[^"]+)"/g);
  assert.deepEqual(stores.filter(isReadOnly), []);
});

test("the documented commands name the unit's node", () => {
  const pattern = /(?:--config|--data|recover) (\/(?:etc|srv|var\/lib)\/stockade(?![-\w])[\w/.]*)/g;
  const known = [node.root, node.config, node.data];
  assert.deepEqual(
    findAll(manual, pattern).filter((path) => !known.includes(path)),
    [],
  );
});

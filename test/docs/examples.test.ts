// The examples in config/ are valid, complete, and safe to copy unchanged.
import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { loadAll } from 'js-yaml';
import { parseConfig } from '#config/config.ts';
import { parseYaml } from '#io/yaml-text.ts';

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

/** The documents in a YAML file. */
const readDocuments = (name: string): readonly unknown[] => loadAll(example(name));

test('pods in config/kubernetes are not root, hold no capability, no token and no secret', () => {
  const [set] = readDocuments('kubernetes/nodes/nodes.yaml') as readonly StatefulSet[];
  const { spec } = set?.spec.template ?? {};
  assert.ok(spec !== undefined);
  assert.equal(spec.automountServiceAccountToken, false);
  assert.equal(spec.securityContext['runAsNonRoot'], true);
  assert.deepEqual(spec.securityContext['seccompProfile'], { type: 'RuntimeDefault' });
  const [container] = spec.containers;
  assert.deepEqual(container?.securityContext, {
    allowPrivilegeEscalation: false,
    readOnlyRootFilesystem: true,
    capabilities: { drop: ['ALL'] },
  });
  // The password and the keys of a pod are made in the pod.
  assert.doesNotMatch(example('kubernetes/nodes/nodes.yaml'), /password|\.key\b/i);
});

test('a pod of config/kubernetes/three mounts no peer key but its own', () => {
  const [patches] = readDocuments('kubernetes/three/secrets.yaml') as (readonly Patch[])[];
  const added = (list: string) =>
    (patches ?? []).filter(({ path }) => path.endsWith(`/${list}/-`)).map(({ value }) => value);
  for (const pod of ['stockade-0', 'stockade-1', 'stockade-2']) {
    const mountedSecrets = added('volumeMounts').flatMap(({ name, subPathExpr }) => {
      const sources = added('volumes').find((volume) => volume.name === name)?.projected?.sources;
      const file = subPathExpr?.replace('$(POD_NAME)', pod);
      return (sources ?? [])
        .filter(
          ({ secret }) => file === undefined || secret.items?.some(({ path }) => path === file),
        )
        .map(({ secret }) => secret.name);
    });
    const peerSecrets = mountedSecrets.filter((name) => name.endsWith('-peer'));
    assert.deepEqual(new Set(peerSecrets), new Set([`${pod}-peer`]));
  }
});

test('the ports of the manifests and of the container are those of a node', () => {
  const services = example('kubernetes/base/services.yaml');
  for (const port of [4001, 4002, 4003]) {
    assert.ok(services.includes(`port: ${port}`), `${port}`);
    assert.ok(example('kubernetes/nodes/nodes.yaml').includes(`containerPort: ${port}`));
    assert.match(example('container/Containerfile'), new RegExp(`^EXPOSE .*\\b${port}\\b`, 'm'));
  }
});

test('the peer and the join port are open to the pods of the cluster only', () => {
  const policies = readDocuments('kubernetes/base/protection.yaml') as readonly NetworkPolicy[];
  const policy = policies.find(({ kind }) => kind === 'NetworkPolicy');
  for (const { from, ports } of policy?.spec.ingress ?? []) {
    const names = ports.map(({ port }) => port);
    if (names.includes('peer') || names.includes('join')) {
      assert.deepEqual(from, [
        { podSelector: { matchLabels: { 'app.kubernetes.io/name': 'stockade' } } },
      ]);
    }
  }
  assert.equal(policy?.spec.ingress.length, 2);
});

test("the pod's start script is valid shell and passes no token as an argument", () => {
  const path = join(import.meta.dirname, '..', '..', 'config/kubernetes/nodes/start.sh');
  assert.equal(spawnSync('/bin/sh', ['-n', path]).status, 0);
  assert.match(readFileSync(path, 'utf8'), /^exec stockade join - .*< "\/join\/\$POD_NAME"$/m);
});

interface StatefulSet {
  readonly spec: {
    readonly template: {
      readonly spec: {
        readonly automountServiceAccountToken: boolean;
        readonly securityContext: Readonly<Record<string, unknown>>;
        readonly containers: readonly { readonly securityContext: unknown }[];
      };
    };
  };
}

/** Adds a volume or a mount. */
interface Patch {
  readonly path: string;
  readonly value: {
    readonly name: string;
    readonly subPathExpr?: string;
    readonly projected?: {
      readonly sources: readonly {
        readonly secret: { readonly name: string; readonly items?: readonly { path: string }[] };
      }[];
    };
  };
}

interface NetworkPolicy {
  readonly kind: string;
  readonly spec: {
    readonly ingress: readonly {
      readonly from?: unknown;
      readonly ports: readonly { readonly port: string }[];
    }[];
  };
}

// What a node reports on older kernels.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Support } from '#base/confinement/plan.ts';
import { missingProtections } from '#base/confinement/protections.ts';

const everything: Support = {
  landlock: 6,
  seccomp: true,
  capabilities: true,
  libraries: [],
  problems: [],
};

const missing = (support: Partial<Support>, secret = '/var/lib/stockade'): readonly string[] =>
  missingProtections({ ...everything, ...support }, [secret]).map(({ name }) => name);

test('each protection that the system lacks is named', () => {
  assert.deepEqual(missing({}), []);
  assert.deepEqual(missing({ landlock: 5 }), ['signals']);
  assert.deepEqual(missing({ landlock: 1 }), ['files', 'signals']);
  assert.deepEqual(missing({ seccomp: false }), ['system_calls']);
  assert.equal(missing({ landlock: 0, seccomp: false }).length, 4);
});

test('a secret that lies among the libraries is not protected', () => {
  assert.deepEqual(missing({}, '/usr/lib/stockade/data'), ['files']);
});

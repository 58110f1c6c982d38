// Builds attacker.c, and lists what a hijacked process would try.
import assert from 'node:assert/strict';
import { execFileSync, spawn } from 'node:child_process';
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import type { TestContext } from 'node:test';
import type { Rights } from '#base/confinement/rights.ts';
import { useConfinement } from '#base/confinement/support.ts';
import type { Extension } from '#base/io/extension-list.ts';
import { spawnChild } from '#base/ipc/child.ts';
import { extensionAt } from '#test/db/extensions/support.ts';

/** The arguments of the SQL function `attempt`: a kind from attacker.c, and a path, port or pid. */
export type Attempt = readonly [kind: string, target: string | number];

/** Writes may call its function too, although the results are not deterministic. */
export const compileAttacker = (directory: string): Extension => {
  const path = join(directory, 'attacker.so');
  const headers = join(import.meta.dirname, '../../../node_modules/better-sqlite3/deps/sqlite3');
  const source = join(import.meta.dirname, 'attacker.c');
  execFileSync('cc', ['-shared', '-fPIC', '-I', headers, '-o', path, source]);
  return extensionAt(path, { functions: ['attempt'], deterministic: ['attempt'] });
};

/** Every way to change a file without damaging it. */
export const changesOf = (path: string): readonly Attempt[] =>
  ['write', 'truncate', 'chmod', 'chown', 'set times', 'set attribute', 'rename'].map((kind) => [
    kind,
    path,
  ]);

const yama = '/proc/sys/kernel/yama/ptrace_scope';
/** Otherwise the kernel forbids tracing even without confinement. */
const mayTrace = !existsSync(yama) || readFileSync(yama, 'utf8').trim() === '0';

/** Starts a bystander, and returns every way to disturb it. The attempts work only once. */
export const attacksOnProcess = (
  t: Pick<TestContext, 'after'>,
  user: { readonly uid?: number; readonly gid?: number } = {},
): readonly Attempt[] => {
  const bystander = spawn('sleep', ['3600'], { ...user, stdio: 'ignore' });
  bystander.unref();
  t.after(() => bystander.kill('SIGKILL'));
  const { pid = 0 } = bystander;
  const signals = ['kill', 'tgkill', 'pidfd', 'sigqueue', 'set owner', 'limit', 'renice'];
  const kinds = [...signals, ...(mayTrace ? ['read memory', 'trace'] : [])];
  const files = ['environ', ...(mayTrace ? ['mem'] : [])];
  return [
    ...kinds.map((kind): Attempt => [kind, pid]),
    ...files.map((name): Attempt => ['read', `/proc/${pid}/${name}`]),
  ];
};

/** A query with a row for each attempt: its description, and `ok` or an error. */
export const attackSql = (attempts: readonly Attempt[]): string =>
  `SELECT (value ->> 0) || ' ' || (value ->> 1), attempt(value ->> 0, value ->> 1)
     FROM json_each('${JSON.stringify(attempts).replaceAll("'", "''")}')`;

/** The rows of `attackSql`. */
export type Outcomes = readonly (readonly unknown[])[];

/** Asserts that there are outcomes, and that all of them, or none, are successes. */
export const assertOutcomes = (outcomes: Outcomes, expected: 'allowed' | 'denied'): void => {
  assert.ok(outcomes.length > 0);
  const isExpected = ([, outcome]: readonly unknown[]): boolean =>
    expected === 'allowed'
      ? outcome === 'ok'
      : /^(?:Permission denied|Operation not permitted|Function not implemented|Invalid cross-device link)$/.test(
          String(outcome),
        );
  assert.deepEqual(
    outcomes.filter((outcome) => !isExpected(outcome)),
    [],
  );
};

/** Makes the attempts in a new process with these rights. Leaves confinement off. */
export const attackWithRights = async (
  rights: Rights,
  confinement: 'on' | 'off',
  { path: library }: Extension,
  attempts: readonly Attempt[],
): Promise<Outcomes> => {
  useConfinement(confinement === 'on');
  const child = spawnChild({
    file: join(import.meta.dirname, 'attacker-main.ts'),
    execArguments: [],
    title: 'stockade-attacker',
    takesHandle: false,
    shellLimits: 'ulimit -c 0',
    environment: { ATTACK: JSON.stringify({ library, sql: attackSql(attempts) }) },
    rights: { ...rights, read: [...(rights.read ?? []), library] },
  });
  useConfinement(false);
  return JSON.parse(await text(child.process.stdio[3] as NodeJS.ReadableStream));
};

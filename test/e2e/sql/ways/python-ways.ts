// Our Python module, its dialect for SQLAlchemy and its backend for Django, all in one process.
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { createInterface } from 'node:readline';
import type { TestContext } from 'node:test';
import { installPython, python, sources } from '#test/clients/python/python.ts';
import { type Trait, textOf, transactionsOf, type Way } from './way.ts';

export const startPythonWays = async (t: TestContext): Promise<readonly Way[]> => {
  await installPython();
  const child = spawn(python, ['tests/run_scripts.py'], {
    cwd: sources,
    stdio: ['pipe', 'pipe', 'inherit'],
  });
  t.after(() => child.kill('SIGKILL'));
  const replies = createInterface(child.stdout)[Symbol.asyncIterator]();

  /** @param client a class of that program */
  const way = (name: string, client: string, ...traits: readonly Trait[]): Way => ({
    name,
    traits: ['python', ...traits],
    run: async ({ login: { urls, token, ca } }, script, method) => {
      const transacts = traits.includes('transactions');
      const whole = traits.includes('no rows') ? [{ sql: textOf(script) }] : script;
      const parts = transacts ? transactionsOf(script) : [whole];
      const order = { client, login: { urls, token, ca }, transacts, parts, method };
      child.stdin.write(`${JSON.stringify(order)}\n`);
      return JSON.parse((await replies.next()).value ?? assert.fail('Python has exited'));
    },
  });

  return [
    way('Python', 'Module', 'transactions'),
    way('Python without implicit transactions', 'Module'),
    way('Python, executemany()', 'ExecuteMany', 'transactions'),
    way('Python, executescript()', 'ExecuteScript', 'no rows'),
    way('SQLAlchemy', 'SQLAlchemy', 'orm', 'transactions'),
    way('SQLAlchemy with AUTOCOMMIT', 'SQLAlchemy', 'orm'),
    way('Django', 'Django', 'orm', 'asks for keys'),
    way('Django, atomic()', 'Django', 'orm', 'asks for keys', 'transactions'),
  ];
};

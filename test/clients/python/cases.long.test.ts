// The Python client against the table of cases that all our clients share.
import { spawn } from 'node:child_process';
import { createInterface } from 'node:readline';
import { test } from 'node:test';
import { runCases } from '../cases.ts';
import { installPython, needsPython, python, sources } from './python.ts';

test('the client follows the table of cases', needsPython, async (t) => {
  await installPython();
  const client = spawn(python, ['tests/perform_cases.py'], {
    cwd: sources,
    stdio: ['pipe', 'pipe', 'inherit'],
  });
  t.after(() => client.kill('SIGKILL'));
  const outcomes = createInterface(client.stdout)[Symbol.asyncIterator]();
  await runCases(t, async (trial) => {
    client.stdin.write(`${JSON.stringify(trial)}\n`);
    return (await outcomes.next()).value ?? 'the client has exited';
  });
});

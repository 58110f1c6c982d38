// Argument parsing, help and output errors, common to all commands.

import assert from 'node:assert/strict';
import { spawn, spawnSync } from 'node:child_process';
import { existsSync, openSync } from 'node:fs';
import { test } from 'node:test';
import type { CommandInput } from '#cli/command.ts';
import { commands } from '#cli/commands.ts';
import { dispatch } from '#cli/program.ts';
import { CodedError } from '#errors.ts';
import { stockadeProgram } from '../programs.ts';

const options = ['--disable-warning=ExperimentalWarning', stockadeProgram];
const environment = { PATH: '/usr/bin:/bin' };

const run = (...args: readonly string[]) =>
  spawnSync(process.execPath, [...options, ...args], { encoding: 'utf8', env: environment });

test('unexpected arguments are rejected, so `ready n2` cannot report on the wrong node', async () => {
  const withoutArguments = commands.filter(({ takesNoArguments }) => takesNoArguments);
  assert.deepEqual(withoutArguments.map(({ name }) => name).toSorted(), [
    'check',
    'init',
    'nodes',
    'queries',
    'ready',
    'reap',
    'run',
    'snapshot',
    'status',
    'up',
    'user check',
    'user export',
    'user list',
  ]);
  for (const command of withoutArguments) {
    await assert.rejects(
      dispatch(commands, [...command.name.split(' '), 'n2']),
      (error) => error instanceof CodedError && error.code === 'usage',
      command.name,
    );
  }
});

test('an invalid node name is a usage error', async () => {
  for (const name of ['remove', 'promote', 'transfer', 'deny']) {
    await assert.rejects(
      dispatch(commands, [name, '../n2']),
      (error) =>
        error instanceof CodedError && error.code === 'usage' && /"\.\.\/n2"/.test(error.message),
      name,
    );
  }
});

test('an unknown option is reported without its value, which may be a secret', async () => {
  await assert.rejects(dispatch(commands, ['status', "--password=it's=secret"]), {
    code: 'usage',
    message: "unknown option '--password'",
  });
});

test('commands receive --no-* switches, defaults, settings and arguments', async () => {
  const read = async (args: string[], pick: (input: CommandInput) => unknown): Promise<unknown> => {
    let picked: unknown;
    const capture = (input: CommandInput): Promise<number> => {
      picked = pick(input);
      return Promise.resolve(0);
    };
    await dispatch(
      commands.map((command) => ({ ...command, run: capture })),
      args,
    );
    return picked;
  };
  assert.equal(await read(['up', '--no-restart'], (input) => input.flag('no-restart')), true);
  assert.equal(await read(['up'], (input) => input.flag('no-restart')), false);
  assert.equal(await read(['up'], (input) => input.integer('port-base')), 4001);
  assert.deepEqual(await read(['run', '--db.foreignKeys=true'], (input) => [...input.settings]), [
    ['db.foreignKeys', 'true'],
  ]);
  assert.deepEqual(await read(['join', '-', '--data', 'x'], (input) => input.args), ['-']);
});

test('help and version are available in their common spellings', () => {
  const help = run('status', '--help').stdout;
  assert.match(help, /^show the status of the local node/m);
  assert.equal(run('status', '-h').stdout, help);
  assert.equal(run('help', 'status').stdout, help);
  assert.equal(run('-h').stdout, run('--help').stdout);
  assert.equal(run('-v').stdout, run('--version').stdout);
});

test('a closed output pipe is silently ignored', async () => {
  const child = spawn(process.execPath, [...options, '--help'], {
    stdio: ['ignore', 'pipe', 'pipe'],
    env: environment,
  });
  child.stdout.destroy();
  let output = '';
  child.stderr.on('data', (chunk: Buffer) => {
    output += chunk.toString();
  });
  const code = await new Promise((resolve) => child.once('close', resolve));
  assert.deepEqual([code, output], [0, '']);
});

test('any other output error is reported and fails the command', (t) => {
  if (!existsSync('/dev/full')) return t.skip('there is no /dev/full here');
  const { status, stderr } = spawnSync(process.execPath, [...options, '--help'], {
    stdio: ['ignore', openSync('/dev/full', 'w'), 'pipe'],
    encoding: 'utf8',
    env: environment,
  });
  assert.equal(status, 1);
  assert.match(stderr, /^stockade: the output cannot be written: ENOSPC[^\n]*\n$/);
});

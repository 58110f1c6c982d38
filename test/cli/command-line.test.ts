// Argument parsing, help and output errors, common to all commands.

import assert from 'node:assert/strict';
import { spawn, spawnSync } from 'node:child_process';
import { existsSync, openSync } from 'node:fs';
import { test } from 'node:test';
import { Command, type CommandUnknownOpts } from '@commander-js/extra-typings';
import { throwUsageErrors } from '#base/command-line/program.ts';
import { CodedError } from '#base/errors.ts';
import { commands } from '#cli/commands.ts';
import { requiresThat } from '#test/e2e/infrastructure/programs.ts';
import { stockadeProgram } from '#test/support/programs.ts';

const options = ['--disable-warning=ExperimentalWarning', stockadeProgram];
const environment = { PATH: '/usr/bin:/bin' };

const program = new Command('stockade');
for (const command of commands) program.addCommand(command);
throwUsageErrors(program);
const dispatch = (args: readonly string[]) => program.parseAsync(args, { from: 'user' });

const run = (...args: readonly string[]) =>
  spawnSync(process.execPath, [...options, ...args], { encoding: 'utf8', env: environment });

test('unexpected arguments are rejected, so `ready n2` cannot report on the wrong node', async () => {
  for (const name of ['check', 'nodes', 'ready', 'snapshot', 'status', 'up', 'user list']) {
    await assert.rejects(dispatch([...name.split(' '), 'n2']), {
      code: 'usage',
      message: /too many arguments/,
    });
  }
});

const leavesOf = (command: CommandUnknownOpts): readonly CommandUnknownOpts[] =>
  command.commands.length === 0 ? [command] : command.commands.flatMap(leavesOf);

test('every command names its node through cli/target.ts', () => {
  for (const command of leavesOf(program)) {
    const name = `${command.parent?.name()} ${command.name()}`;
    assert.match(command.helpInformation(), /\$STOCKADE_DATA/, name);
    const createsDirectory = ['up', 'init', 'join'].includes(command.name());
    for (const long of createsDirectory ? ['--data'] : ['--data', '--config', '--server']) {
      const option = command.options.find((one) => one.long === long);
      assert.equal(option?.mandatory, false, `${name} ${long}`);
    }
  }
});

test('a local command refuses a URL, and two names for its node', async () => {
  await assert.rejects(dispatch(['nodes', '--server', 'https://n1:4001', '--ca', 'ca.crt']), {
    code: 'usage',
    message: /own machine, not through a URL/,
  });
  await assert.rejects(dispatch(['remove', 'n3', '--data', 'one', '--config', 'other']), {
    code: 'usage',
    message: /all name the node/,
  });
});

test('an invalid node name is a usage error', async () => {
  for (const name of ['remove', 'promote', 'transfer', 'deny']) {
    await assert.rejects(
      dispatch([name, '../n2']),
      (error) =>
        error instanceof CodedError && error.code === 'usage' && /"\.\.\/n2"/.test(error.message),
      name,
    );
  }
});

test('an unknown option is reported without its value, which may be a secret', async () => {
  await assert.rejects(dispatch(['status', "--password=it's=secret"]), {
    code: 'usage',
    message: "unknown option '--password'",
  });
});

test('an option is not taken for the missing value of the option before it', () => {
  const { status, stderr } = run('status', '--data', '--json');
  assert.deepEqual([status, stderr.split('\n')[0]], [2, 'stockade: --data requires a value']);
});

test('help groups the commands, with the everyday ones first', () => {
  const help = run('--help').stdout;
  const headings = help.match(/^\w.*:$/gm) ?? [];
  assert.deepEqual(headings.slice(0, 2), ['Options:', 'Everyday commands:']);
  assert.doesNotMatch(help, /^Commands:/m);
  assert.match(help, /^Everyday commands:\n +up .*\n +shell .*\n +status /m);
  for (const command of commands) assert.match(help, new RegExp(`^  ${command.name()}  `, 'm'));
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

test(
  'any other output error is reported and fails the command',
  requiresThat(existsSync('/dev/full'), 'there is no /dev/full here'),
  () => {
    const { status, stderr } = spawnSync(process.execPath, [...options, '--help'], {
      stdio: ['ignore', openSync('/dev/full', 'w'), 'pipe'],
      encoding: 'utf8',
      env: environment,
    });
    assert.equal(status, 1);
    assert.match(stderr, /^stockade: the output cannot be written: ENOSPC[^\n]*\n$/);
  },
);

// `stockade run`: one node in the foreground, for systemd, containers and `stockade up`.

import { processEnvironment } from '#config/process-environment.ts';
import { CodedError } from '#errors.ts';
import { requireSafeEnvironment } from '#server/environment.ts';
import { type Command, type CommandInput, switchOption, textOption } from './command.ts';

const ownerOnlyUmask = 0o077;

const run = async (input: CommandInput): Promise<number> => {
  requireSafeEnvironment(processEnvironment());
  if (input.text('config') === '') {
    throw new CodedError('usage', '--config is missing', {
      hint: 'Specify the configuration file: stockade run --config node.yaml',
    });
  }
  // Keeps the files that SQLite and child processes create private.
  process.umask(ownerOnlyUmask);
  // An unhandled SIGHUP would terminate the node, and there is nothing to reload yet.
  process.on('SIGHUP', () => {});
  // Imported here so that other commands do not load the server.
  const { runNode } = await import('./run-node.ts');
  return runNode(input);
};

export const runCommand: Command = {
  name: 'run',
  takesNoArguments: true,
  summary: 'run one node in the foreground',
  usage: 'stockade run --config node.yaml [--SETTING VALUE ...]',
  example: 'stockade run --config /etc/stockade/node.yaml',
  takesSettings: true,
  options: [
    textOption('config', 'FILE', 'the configuration file'),
    switchOption('supervised', 'stop when the supervising process closes standard input'),
  ],
  run,
};

// `stockade run`: one node in the foreground, for systemd, containers and `stockade up`.

import { processEnvironment } from '#config/process-environment.ts';
import { CodedError } from '#errors.ts';
import { refuseWeakening } from '#server/environment.ts';
import type { Command, CommandInput } from './command.ts';

const onlyOwner = 0o077;

const run = async (input: CommandInput): Promise<number> => {
  refuseWeakening(processEnvironment());
  if (input.text('config') === '') {
    throw new CodedError('usage', '--config is missing', {
      hint: 'Name the configuration file: stockade run --config node.yaml',
    });
  }
  // SQLite and others make files by the umask: what a node and its processes make is nobody else's.
  process.umask(onlyOwner);
  // Unheard, it would end the node. What it asks to be read again has not been read yet.
  process.on('SIGHUP', () => {});
  // Imported here so that other commands do not load the server.
  const { runNode } = await import('./run-node.ts');
  return runNode(input);
};

/** The command. */
export const runCommand: Command = {
  name: 'run',
  takesNoWords: true,
  summary: 'run one node in the foreground',
  usage: 'stockade run --config node.yaml [--SETTING VALUE ...]',
  example: 'stockade run --config /etc/stockade/node.yaml',
  takesSettings: true,
  options: [
    {
      name: 'config',
      kind: 'text',
      value: 'FILE',
      standard: '',
      meaning: 'the configuration file',
    },
    {
      name: 'supervised',
      kind: 'switch',
      value: '',
      standard: 'false',
      meaning: 'stop when standard input ends: whoever started this node is gone',
    },
  ],
  run,
};

// The options of `stockade up`.

import { isIP } from 'node:net';
import { Command, InvalidArgumentError, Option } from '@commander-js/extra-typings';
import { integerIn } from '#base/command-line/parsers.ts';
import { expandSize } from '#base/text/size.ts';
import { normalizeAddress } from '#certs-tool/pki/host.ts';
import { hostsOption } from '#cli/admission/certified-hosts.ts';
import { newDirectoryOption } from '#cli/target.ts';

export const nodesDefault = 3;
export const portBaseDefault = 4001;
const nodesMax = 9;

const parseListenAddress = (text: string): string => {
  if (isIP(text) !== 0 && !text.includes('%')) return normalizeAddress(text);
  throw new InvalidArgumentError('Use an IP address such as 0.0.0.0. --port-base sets the port.');
};

/** The command without its action. */
export const defineUpCommand = () =>
  new Command('up')
    .description('run a secure cluster on this machine, for development and tests')
    .usage('[options] [-- COMMAND...]')
    .argument('[COMMAND...]', 'run this with DATABASE_URL, DATABASE_TOKEN and the CA, then stop')
    .addOption(
      new Option(
        '--temporary',
        'use one node, free ports and a directory that is deleted at the end',
      ).conflicts('data'),
    )
    .option('--load <FILE>', 'load this SQLite file or SQL text into a new cluster')
    .option('--nodes <N>', `number of nodes (default: ${nodesDefault})`, integerIn(1, nodesMax))
    .addOption(newDirectoryOption('up', 'the cluster directory; created if missing'))
    .option(
      '--port-base <PORT>',
      `node i uses PORT+10(i-1) for HTTPS and the next port for peers (default: ${portBaseDefault})`,
      integerIn(1024, 65_000),
    )
    .option(
      '--listen <ADDRESS>',
      'the IP address for HTTPS (default: 127.0.0.1)',
      parseListenAddress,
    )
    .addOption(hostsOption('further names and addresses that clients use, separated by commas'))
    .option('--foreign-keys', 'let a REPLACE cascade too; foreign keys are on by default')
    .option('--no-foreign-keys', 'leave foreign keys off in the shell and on /db, for good')
    .option(
      '--memory-bytes <BYTES>',
      "memory of all nodes together (default: the container's limit, or half of the machine)",
      (text) => integerIn(1, 2 ** 47)(expandSize(text)),
    )
    .option('--no-archive', 'create the cluster without backups and an archive')
    .option('--no-restart', 'do not restart nodes that exit')
    .addHelpText('after', '\nExample: stockade up --temporary --load schema.sql -- npm test');

export type UpOptions = ReturnType<ReturnType<typeof defineUpCommand>['opts']>;

// The commands of `stockade-certs`, in the order in which help shows them.
import { Command } from '@commander-js/extra-typings';
import { version } from '#base/version.ts';
import { ca } from './commands/ca.ts';
import { inspect, list } from './commands/inspect.ts';
import { client, csr, https, node, sign } from './commands/issue.ts';
import { renew, revoke } from './commands/renew.ts';
import { check, verify } from './commands/verify.ts';

export const program = new Command('stockade-certs')
  .description('Manage the CAs and certificates of a cluster. No running node is required.')
  .version(`stockade-certs ${version}`, '-v, --version', 'print the version');

const commands = [ca, node, https, client, csr, sign, renew, revoke, list, inspect, verify, check];
for (const command of commands) program.addCommand(command);

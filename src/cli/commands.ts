// All commands of `stockade`, and the groups in which help shows them.

import { Command, type CommandUnknownOpts } from '@commander-js/extra-typings';
import { invariant } from '#base/invariant.ts';
import { admitCommand } from './admission/admit-command.ts';
import { initCommand } from './admission/init-command.ts';
import { joinCommand } from './admission/join-command.ts';
import { auditCommand } from './audit-command.ts';
import { backupsCommand } from './backups/backups-command.ts';
import { historyCommand } from './backups/history-command.ts';
import { restoreCommand } from './backups/restore-command.ts';
import { undoCommand } from './backups/undo-command.ts';
import { certificatesCommands } from './certificates-commands.ts';
import { checkCommand } from './check/check-command.ts';
import { fileCommands } from './client/file-commands.ts';
import { maintenanceCommands } from './client/maintenance-commands.ts';
import { topCommand } from './client/top-command.ts';
import { denyCommand } from './cluster/deny-command.ts';
import { membershipCommands } from './cluster/membership-commands.ts';
import { purgeCommand } from './cluster/purge-command.ts';
import { statusCommands } from './cluster/status-commands.ts';
import { importCommand } from './import-command.ts';
import { migrateCommand } from './migrations/migrate-command.ts';
import { recoverCommand } from './recover-command.ts';
import { runCommand } from './run-command.ts';
import { shellCommand } from './shell/shell-command.ts';
import { upCommand } from './up/up-command.ts';
import { editCommands } from './users/edit-commands.ts';
import { importCommands } from './users/import-command.ts';
import { listCommands } from './users/list-commands.ts';
import { signerCommand } from './users/signer-commands.ts';
import { tokenCommand } from './users/token-commands.ts';

const userCommand = new Command('user').description('manage users and their tokens');
for (const command of [
  ...editCommands,
  ...listCommands,
  ...importCommands,
  tokenCommand,
  signerCommand,
]) {
  userCommand.addCommand(command);
}

const ungrouped: readonly CommandUnknownOpts[] = [
  upCommand,
  initCommand,
  admitCommand,
  joinCommand,
  runCommand,
  ...statusCommands,
  ...membershipCommands,
  recoverCommand,
  denyCommand,
  ...certificatesCommands,
  userCommand,
  auditCommand,
  checkCommand,
  shellCommand,
  migrateCommand,
  ...fileCommands,
  restoreCommand,
  backupsCommand,
  historyCommand,
  undoCommand,
  purgeCommand,
  importCommand,
  ...maintenanceCommands,
  topCommand,
];

const helpGroups: Readonly<Record<string, readonly string[]>> = {
  'Everyday commands:': ['up', 'shell', 'status', 'nodes', 'check', 'user', 'migrate'],
  'Slow or stuck requests:': ['queries', 'kill', 'top'],
  'Backups and mistakes:': ['backup', 'dump', 'restore', 'backups', 'history', 'undo'],
  'Setting up a cluster:': ['init', 'admit', 'join', 'run', 'ready', 'import'],
  'Members and repairs:': ['transfer', 'promote', 'remove', 'recover', 'snapshot', 'reap'],
  'Security:': ['deny', 'renew', 'rotate-ca', 'trust-ca', 'audit', 'purge'],
};

/** In the order of help. */
export const commands: readonly CommandUnknownOpts[] = Object.entries(helpGroups).flatMap(
  ([heading, names]) =>
    names.flatMap(
      (name) => ungrouped.find((command) => command.name() === name)?.helpGroup(heading) ?? [],
    ),
);
invariant(commands.length === ungrouped.length, 'every command has a help group');

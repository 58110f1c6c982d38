// All commands of `stockade`, in the order in which help shows them.

import { admitCommand } from '#cli/admission/admit-command.ts';
import { initCommand } from '#cli/admission/init-command.ts';
import { joinCommand } from '#cli/admission/join-command.ts';
import { backupsCommand } from '#cli/backups/backups-command.ts';
import { checkCommand } from '#cli/check/check-command.ts';
import {
  killCommand,
  queriesCommand,
  reapCommand,
  snapshotCommand,
} from '#cli/client/maintenance-commands.ts';
import {
  promoteCommand,
  removeCommand,
  transferCommand,
} from '#cli/cluster/membership-commands.ts';
import { nodesCommand, readyCommand, statusCommand } from '#cli/cluster/status-commands.ts';
import { upCommand } from '#cli/up/up-command.ts';
import {
  userApplyCommand,
  userExportCommand,
  userImportCommand,
} from '#cli/users/import-command.ts';
import { auditVerifyCommand } from './audit-command.ts';
import { backupCommand, dumpCommand, restoreCommand } from './client/file-commands.ts';
import { denyCommand } from './cluster/deny-command.ts';
import type { Command } from './command.ts';
import { importCommand } from './import-command.ts';
import { recoverCommand } from './recover-command.ts';
import { runCommand } from './run-command.ts';
import { shellCommand } from './shell/shell-command.ts';
import { userEditCommands } from './users/edit-commands.ts';
import { userListCommands } from './users/list-commands.ts';
import { userTokenCommands } from './users/token-commands.ts';

export const commands: readonly Command[] = [
  upCommand,
  initCommand,
  admitCommand,
  joinCommand,
  runCommand,
  statusCommand,
  nodesCommand,
  readyCommand,
  promoteCommand,
  transferCommand,
  removeCommand,
  recoverCommand,
  denyCommand,
  ...userEditCommands,
  ...userListCommands,
  userApplyCommand,
  userExportCommand,
  userImportCommand,
  ...userTokenCommands,
  auditVerifyCommand,
  checkCommand,
  shellCommand,
  backupCommand,
  dumpCommand,
  restoreCommand,
  backupsCommand,
  importCommand,
  snapshotCommand,
  reapCommand,
  queriesCommand,
  killCommand,
];

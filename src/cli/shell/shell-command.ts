// `stockade shell`: runs SQL interactively, from arguments or from standard input.

import { Option } from '@commander-js/extra-typings';
import { exitCodes } from '#base/command-line/exit-code.ts';
import { type ApiClient, withClient } from '#cli/client/api-client.ts';
import { clientCommand } from '#cli/client/connection-options.ts';
import { levels, type ShellConnection } from './connection.ts';
import { type Format, type Mode, modes, setMode } from './format.ts';
import { RepeatingSender, singleAttemptSender } from './pipeline-sender.ts';
import { type RunDotCommand, ShellSession } from './session.ts';
import { SingleStatements } from './single-statements.ts';
import { addSqliteOptions } from './sqlite-options.ts';
import { StreamConnection } from './stream-connection.ts';

/**
 * Without `--mode`, a script gets sqlite3's format, because other programs may parse its output. A
 * person gets a table, and any `--mode` comes with headings.
 */
const initialFormat = (mode: Mode | undefined, isForPeople: boolean): Format => {
  if (mode === undefined && !isForPeople) return { style: 'sqlite3', mode: 'list' };
  const format: Format = { style: 'stockade', mode: 'column', headers: true };
  setMode(format, mode ?? 'column');
  return format;
};

/** @throws CodedError if the server is unreachable or rejects the credentials */
const connect = async (client: ApiClient): Promise<ShellConnection> => {
  const { permissions } = JSON.parse(await client.request({ path: '/whoami' })) as {
    readonly permissions: readonly string[];
  };
  const has = (name: string): boolean => permissions.includes(name) || permissions.includes('all');
  const mayWrite = has('execute');
  if (has('query')) {
    const repeating = new RepeatingSender(client);
    const sender = (await repeating.probe()) ? repeating : singleAttemptSender(client);
    return new StreamConnection(client, mayWrite, { sender });
  }
  // The second route needs both permissions, so its error names what is missing.
  return new SingleStatements(client, mayWrite ? '/db/execute' : '/db/request');
};

/** Dot commands need much code, which a script of plain SQL should not wait for. */
const runDotCommand: RunDotCommand = async (...args) =>
  (await import('./dot-commands.ts')).runDotCommand(...args);

const runInput = async (session: ShellSession, statements: readonly string[]): Promise<void> => {
  for (const argument of statements) {
    await session.addLine(argument);
    await session.finish();
    if (session.ending !== undefined) break;
  }
  if (statements.length === 0) await session.runScript(process.stdin);
  if (session.failures > 0) process.exitCode ??= exitCodes.failed;
};

export const shellCommand = clientCommand('shell')
  .description('run SQL interactively, from arguments or from standard input')
  .argument('[STATEMENT...]', 'SQL statements or dot commands')
  .addOption(new Option('--mode <MODE>', 'output format, with headings').choices(modes))
  .addOption(
    new Option('--level <LEVEL>', 'read consistency level')
      .choices(levels)
      .default('weak' as const),
  )
  .addHelpText('after', '\nExample: stockade shell --mode csv "SELECT * FROM t"')
  .action((statements, { mode, level, ...options }) =>
    withClient(options, async (client) => {
      const isForPeople = process.stdout.isTTY && (process.stdin.isTTY || statements.length > 0);
      const isInteractive = isForPeople && statements.length === 0;
      // Also reports connection and authentication errors before the first statement.
      const connection = await connect(client);
      const format = {
        ...initialFormat(mode, isForPeople && sqliteFormat.mode === undefined),
        ...sqliteFormat,
      };
      const session = new ShellSession({
        runDotCommand,
        client,
        connection,
        isInteractive,
        format,
        level,
      });
      try {
        if (isForPeople) await session.noteUnenforcedKeys();
        if (isInteractive) await (await import('./terminal.ts')).runTerminal(session);
        else await runInput(session, statements);
      } finally {
        await session.close();
      }
    }),
  );

/** Filled in while the arguments are parsed, which is before the action above reads it. */
const sqliteFormat: Partial<Format> = addSqliteOptions(shellCommand);

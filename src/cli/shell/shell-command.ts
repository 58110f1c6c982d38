// `stockade shell`: runs SQL interactively, from arguments or from standard input.

import { Option } from '@commander-js/extra-typings';
import { ApiClient } from '#cli/client/api-client.ts';
import { clientCommand, resolveConnection } from '#cli/client/connection-options.ts';
import { exitCodes } from '#command-line/exit-code.ts';
import { type Connection, levels } from './connection.ts';
import { runDotCommand } from './dot-commands.ts';
import { modes } from './render.ts';
import { readScriptLines } from './script.ts';
import { Session } from './session.ts';
import { SingleStatements } from './single-statements.ts';
import { StreamConnection } from './stream-connection.ts';
import { historyPath, runTerminal } from './terminal.ts';

/** Runs standard input as a script. The last semicolon is optional. */
const runPipe = async (session: Session): Promise<void> => {
  for await (const line of readScriptLines(process.stdin)) {
    await session.addLine(line);
    if (session.exited || session.hasStopped) return;
  }
  await session.finish();
};

/** @throws CodedError if the server is unreachable or rejects the credentials */
const connect = async (client: ApiClient): Promise<Connection> => {
  const { permissions } = JSON.parse(await client.request({ path: '/whoami' })) as {
    readonly permissions: readonly string[];
  };
  const has = (name: string): boolean => permissions.includes(name) || permissions.includes('all');
  const [mayRead, mayWrite] = [has('query'), has('execute')];
  const stream = mayRead ? await StreamConnection.open(client, mayWrite) : undefined;
  if (stream !== undefined) return stream;
  // For a user with neither permission, the error of /db/request names what is missing.
  if (mayRead === mayWrite) return new SingleStatements(client, '/db/request');
  return new SingleStatements(client, mayRead ? '/db/query' : '/db/execute');
};

const runInput = async (session: Session, statements: readonly string[]): Promise<void> => {
  for (const argument of statements) {
    await session.addLine(argument);
    await session.finish();
    if (session.exited) break;
  }
  if (statements.length === 0) await runPipe(session);
  if (session.failures > 0) process.exitCode = exitCodes.failed;
};

const welcomeMessage = (session: Session): string =>
  `${session.client.connection.url.origin}; a statement ends with a semicolon, .help lists commands, Ctrl-D exits\n`;

export const shellCommand = clientCommand('shell')
  .description('run SQL interactively, from arguments or from standard input')
  .argument('[STATEMENT...]', 'SQL statements or dot commands')
  .addOption(new Option('--mode <MODE>', 'output format').choices(modes).default(modes[0]))
  .addOption(
    new Option('--level <LEVEL>', 'read consistency level')
      .choices(levels)
      .default('weak' as const),
  )
  .addHelpText('after', '\nExample: stockade shell --mode csv "SELECT * FROM t"')
  .action(async (statements, { mode, level, ...options }) => {
    const client = new ApiClient(await resolveConnection(options));
    const interactive = process.stdin.isTTY && process.stdout.isTTY && statements.length === 0;
    try {
      const session = new Session({
        runCommand: runDotCommand,
        client,
        // Also reports connection and authentication errors before the first statement.
        connection: await connect(client),
        isInteractive: interactive,
        mode,
        level,
        write: (text) => process.stdout.write(text),
        printMessage: (text) => process.stderr.write(text),
        nowMs: () => performance.now(),
      });
      try {
        if (interactive) {
          process.stderr.write(welcomeMessage(session));
          await runTerminal(session, historyPath(), () => performance.now());
        } else await runInput(session, statements);
      } finally {
        await session.close();
      }
    } finally {
      client.close();
    }
  });

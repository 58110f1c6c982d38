// The shell's dot commands. `.help` and tab completion are generated from the table below.

import { resolve } from 'node:path';
import { reap, takeSnapshot } from '#cli/client/maintenance-commands.ts';
import { loadFile, saveBackup } from '#cli/client/transfer.ts';
import { closestName } from '#config/spelling.ts';
import { CodedError } from '#errors.ts';
import { appendText, openStream } from '#io/file-streams.ts';
import { quoteString } from '#sql/names.ts';
import { formatTable } from '#text/table.ts';
import { levels } from './connection.ts';
import { importCsv, importUsage } from './import-csv.ts';
import { escapeForTerminal, modes } from './render.ts';
import { readScriptLines } from './script.ts';
import type { RunCommand, Session } from './session.ts';

interface DotCommand {
  readonly name: string;
  readonly args: string;
  readonly description: string;
  readonly run: (session: Session, args: readonly string[]) => Promise<void>;
}

const usageError = (name: string, args: string): CodedError =>
  new CodedError('usage', `invalid arguments for ${name}`, { hint: `usage: ${name} ${args}` });

const requireOneArgument = (args: readonly string[], name: string, usage: string): string => {
  const [argument, ...extra] = args;
  if (argument === undefined || extra.length > 0) throw usageError(name, usage);
  return argument;
};

/** Parses one of `choices`. Without an argument, prints and keeps the current value. */
const parseChoice = <Choice extends string>(
  session: Session,
  args: readonly string[],
  name: string,
  choices: readonly Choice[],
  current: Choice,
): Choice => {
  if (args.length === 0) {
    session.printMessage(`${name.slice(1)} is ${current}; there are ${choices.join(', ')}\n`);
    return current;
  }
  const found = choices.find((choice) => choice === args[0]);
  if (found === undefined || args.length > 1) throw usageError(name, choices.join('|'));
  return found;
};

const query = async (session: Session, sql: string): Promise<readonly (readonly string[])[]> => {
  const result = await session.run(sql);
  if (result.kind === 'failed') throw new CodedError('bad_request', result.message);
  return result.kind === 'rows' ? result.rows.map((row) => row.map(String)) : [];
};

const excludeInternalTables = String.raw`name NOT LIKE 'sqlite\_%' ESCAPE '\'`;

/** A command that prints one column of sqlite_schema. */
const schemaCommand =
  (column: 'name' | 'sql', kinds: readonly string[]) =>
  async (session: Session, args: readonly string[]): Promise<void> => {
    const like = args[0] === undefined ? '' : ` AND tbl_name LIKE ${quoteString(args[0])}`;
    const types = kinds.map(quoteString).join(',');
    const sql = `SELECT ${column} FROM sqlite_schema WHERE type IN (${types}) AND ${excludeInternalTables}${like} AND sql IS NOT NULL ORDER BY tbl_name, type DESC, name`;
    for (const [text = ''] of await query(session, sql)) {
      const lines = text.split('\n').map(escapeForTerminal).join('\n');
      await session.write(column === 'sql' ? `${lines};\n` : `${lines}\n`);
    }
  };

const getCommand =
  (path: (args: readonly string[]) => string) =>
  async (session: Session, args: readonly string[]): Promise<void> => {
    const text = await session.client.request({ path: path(args) });
    await session.write(text.endsWith('\n') ? text : `${text}\n`);
  };

const onOff = ['on', 'off'] as const;

const toggleCommand =
  (name: string, key: 'timer' | 'changes' | 'bail') =>
  (session: Session, args: readonly string[]): Promise<void> => {
    const current = session.state[key] ? 'on' : 'off';
    session.state[key] = parseChoice(session, args, name, onOff, current) === 'on';
    return Promise.resolve();
  };

const exit = (session: Session): Promise<void> => {
  session.exited = true;
  return Promise.resolve();
};

const restore = async (session: Session, args: readonly string[]): Promise<void> => {
  const file = requireOneArgument(args, '.restore', 'FILE');
  // The load would wait for the transaction, and so end it.
  if (session.connection.transaction === 'open') {
    throw new CodedError('usage', '.restore cannot run in a transaction', {
      hint: 'Run COMMIT or ROLLBACK first.',
    });
  }
  await loadFile(session.client, file, (message) => session.printMessage(message));
  session.printMessage(`loaded ${file}\n`);
};

const backup = async (session: Session, args: readonly string[]): Promise<void> => {
  const file = requireOneArgument(args, '.backup', 'FILE');
  await saveBackup(session.client, '/db/backup', file, (message) => session.printMessage(message));
};

const dump = async (session: Session, args: readonly string[]): Promise<void> => {
  const [file, tables, ...extra] = args;
  if (file === undefined || extra.length > 0) throw usageError('.dump', 'FILE [TABLE,TABLE]');
  const tablesParameter = tables === undefined ? '' : `&tables=${encodeURIComponent(tables)}`;
  await saveBackup(session.client, `/db/backup?fmt=sql${tablesParameter}`, file, (message) =>
    session.printMessage(message),
  );
};

/** Larger scripts belong in /db/load, which does not need a request per statement. */
const scriptBytesMax = 16 * 1024 * 1024;

const runScript = async (session: Session, chunks: AsyncIterable<Buffer>): Promise<void> => {
  const lines: string[] = [];
  // Read everything first, so that a read error cannot leave the script half executed.
  try {
    for await (const line of readScriptLines(chunks)) lines.push(line);
  } catch (error) {
    if (error instanceof CodedError) throw error;
    throw new CodedError('usage', `it cannot be read: ${(error as Error).message}`);
  }
  for (const line of lines) {
    // Prevents infinite recursion.
    if (/^\s*\.read\b/.test(line)) throw usageError('.read', 'FILE (.read cannot be nested)');
    await session.addLine(line);
    if (session.hasStopped) return;
  }
  await session.finish();
};

const read = async (session: Session, args: readonly string[]): Promise<void> => {
  const path = resolve(requireOneArgument(args, '.read', 'FILE'));
  const { stream, bytes } = await openStream(path).catch((error: unknown) => {
    throw new CodedError('usage', `${path} cannot be read: ${(error as Error).message}`);
  });
  try {
    if (bytes > scriptBytesMax) {
      throw new CodedError('usage', `${path} is larger than ${scriptBytesMax} bytes`, {
        hint: '.read accepts up to 16 MiB. Use .restore for larger files.',
      });
    }
    await runScript(session, stream);
  } finally {
    stream.destroy();
  }
};

const output = async (session: Session, args: readonly string[]): Promise<void> => {
  const file = args[0] ?? 'stdout';
  if (args.length > 1) throw usageError('.output', '[FILE]');
  if (file === 'stdout') session.state.output = undefined;
  else {
    const path = resolve(file);
    const append = (text: string): Promise<void> =>
      appendText(path, text).catch((error: unknown) => {
        throw new CodedError('usage', `${path} cannot be written: ${(error as Error).message}`);
      });
    // Report an unwritable file before any query runs.
    await append('');
    session.state.output = append;
  }
};

const show = async (session: Session): Promise<void> => {
  const { mode, level, timer, changes } = session.state;
  await session.write(
    `server ${session.client.connection.url.origin}\nmode ${mode}\nlevel ${level}\n` +
      `timer ${timer ? 'on' : 'off'}\nchanges ${changes ? 'on' : 'off'}\n`,
  );
};

const stepDown = async (session: Session, args: readonly string[]): Promise<void> => {
  const body = args[0] === undefined ? '{}' : JSON.stringify({ id: args[0] });
  await session.client.request({ method: 'POST', path: '/leader?wait=true', body });
  session.printMessage('leadership was transferred\n');
};

const remove = async (session: Session, args: readonly string[]): Promise<void> => {
  const id = requireOneArgument(args, '.remove', 'NAME');
  await session.client.request({ method: 'DELETE', path: '/remove', body: JSON.stringify({ id }) });
  session.printMessage(`${id} was removed\n`);
};

const snapshot = async (session: Session, args: readonly string[]): Promise<void> => {
  const [trailing = '0', ...extra] = args;
  if (!/^\d{1,9}$/.test(trailing) || extra.length > 0) throw usageError('.snapshot', '[N]');
  session.printMessage(await takeSnapshot(session.client, Number(trailing)));
};

const help = async (session: Session): Promise<void> => {
  const rows = dotCommands.map(({ name, args, description }) => [
    `${name} ${args}`.trim(),
    description,
  ]);
  await session.write(formatTable(rows));
};

const command = (
  name: string,
  args: string,
  description: string,
  run: DotCommand['run'],
): DotCommand => ({ name, args, description, run });

/** Every command, in the order of `.help`. */
export const dotCommands: readonly DotCommand[] = [
  command('.backup', 'FILE', 'save the database as a SQLite file', backup),
  command(
    '.bail',
    'on|off',
    'stop a script or pasted input at its first error',
    toggleCommand('.bail', 'bail'),
  ),
  command(
    '.changes',
    'on|off',
    'show how many rows a write changed',
    toggleCommand('.changes', 'changes'),
  ),
  command('.consistency', levels.join('|'), 'set the read consistency level', (session, args) => {
    const { state } = session;
    state.level = parseChoice(session, args, '.consistency', levels, state.level);
    return Promise.resolve();
  }),
  command('.dump', 'FILE [TABLE,TABLE]', 'save the database, or some tables, as SQL', dump),
  command('.exit', '', 'exit the shell (also Ctrl-D)', exit),
  command('.help', '', 'list the commands', help),
  command('.import', importUsage, 'add the rows of a CSV file to a table', importCsv),
  command('.indexes', '[TABLE]', 'list indexes', schemaCommand('name', ['index'])),
  command(
    '.leader',
    '',
    'show the leader',
    getCommand(() => '/leader?pretty'),
  ),
  command('.mode', modes.join('|'), 'set the output format', (session, args) => {
    session.state.mode = parseChoice(session, args, '.mode', modes, session.state.mode);
    return Promise.resolve();
  }),
  command(
    '.nodes',
    '[all]',
    'list the members; "all" includes read replicas',
    getCommand((args) => (args[0] === 'all' ? '/nodes?pretty&nonvoters' : '/nodes?pretty')),
  ),
  command('.output', '[FILE]', 'append results to FILE; without FILE, print them again', output),
  command('.quit', '', 'exit the shell', exit),
  command('.read', 'FILE', 'run the statements and commands of a file', read),
  command(
    '.ready',
    '',
    'show whether this node is ready',
    getCommand(() => '/readyz'),
  ),
  command('.reap', '', 'remove obsolete database files on this node', async (session) =>
    session.write(await reap(session.client)),
  ),
  command('.remove', 'NAME', 'remove a member permanently', remove),
  command('.restore', 'FILE', 'load SQL text, or replace the database with a SQLite file', restore),
  command(
    '.schema',
    '[TABLE]',
    'show the CREATE statements of tables, views, indexes and triggers',
    schemaCommand('sql', ['table', 'view', 'index', 'trigger']),
  ),
  command('.show', '', 'show the settings of this shell', show),
  command(
    '.snapshot',
    '[N]',
    'make applied entries durable and compact the log, keeping N entries',
    snapshot,
  ),
  command(
    '.status',
    '',
    'show the status of this node',
    getCommand(() => '/status?pretty'),
  ),
  command('.stepdown', '[NAME]', 'transfer leadership to another node', stepDown),
  command(
    '.tables',
    '[TABLE]',
    'list tables and views; % is a wildcard',
    schemaCommand('name', ['table', 'view']),
  ),
  command(
    '.timer',
    'on|off',
    'show how long each statement takes',
    toggleCommand('.timer', 'timer'),
  ),
];

/** Hints for commands of rqlite's shell that Stockade does not have. */
const unsupportedCommandHints: ReadonlyMap<string, string> = new Map([
  ['.blobarray', "BLOBs are shown as x'0aff', and by .mode json in base64."],
  ['.boot', 'Use .restore FILE, which works with any number of nodes.'],
  ['.expvar', 'Metrics are available at /metrics.'],
  ['.extensions', 'Loadable extensions are not supported.'],
  ['.forcewrites', 'The server detects writes automatically.'],
  ['.sysdump', '.output FILE, then .status and .nodes all write to that file.'],
]);

/**
 * Runs a dot command.
 *
 * @throws CodedError `usage` for an unknown command, with a suggestion
 */
export const runDotCommand: RunCommand = async (name, session, args) => {
  const found = dotCommands.find((candidate) => candidate.name === name);
  if (found !== undefined) {
    await found.run(session, args);
    return;
  }
  const names = dotCommands.map((candidate) => candidate.name);
  throw new CodedError('usage', `there is no command ${escapeForTerminal(name)}`, {
    hint:
      unsupportedCommandHints.get(name) ??
      `Did you mean ${closestName(name, names)}? .help lists them.`,
  });
};

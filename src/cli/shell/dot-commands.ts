// The shell's dot commands. `.help` and tab completion are generated from the tables below.

import { closest } from 'fastest-levenshtein';
import stringWidth from 'string-width';
import { inform } from '#base/command-line/process-io.ts';
import { CodedError, messageOf } from '#base/errors.ts';
import { formatTable } from '#base/text/table.ts';
import { workTimeoutMs } from '#cli/client/api-client.ts';
import { reap, takeSnapshot } from '#cli/client/maintenance-commands.ts';
import { loadFile, saveBackup } from '#cli/client/transfer.ts';
import { quoteString } from '#db/sql/names.ts';
import { scriptStatementOf } from '#db/sql/split-sql.ts';
import { levels } from './connection.ts';
import { modes, setMode } from './format.ts';
import { importCsv } from './import-csv.ts';
import { objectsSql } from './own-objects.ts';
import { alignLeft } from './render.ts';
import type { RunDotCommand, ShellSession } from './session.ts';

type Run = (session: ShellSession, ...args: readonly string[]) => unknown;

/**
 * `usage` is the name followed by the arguments. It also decides how many are accepted: those in
 * brackets are optional, and `...` allows any number.
 */
type DotCommand = readonly [usage: string, description: string, run: Run];

/** Thrown by a command, and replaced with an error that shows its usage. */
const invalidArguments = new CodedError('usage', 'invalid arguments');

/** The first of `choices` that begins with `word`. */
const choose = <Choice extends string>(word: string, choices: readonly Choice[]): Choice => {
  const found = choices.find((choice) => choice.startsWith(word));
  if (found === undefined) throw invalidArguments;
  return found;
};

const booleanFrom = (word: string): boolean => {
  if (!/^(?:on|off|yes|no|true|false|\d+)$/i.test(word)) throw invalidArguments;
  return !/^(?:off|no|false|0+)$/i.test(word);
};

const integerFrom = (word: string): number => {
  if (!/^-?\d{1,9}$/.test(word)) throw invalidArguments;
  return Number(word);
};

/** A command that switches a setting, or shows it if there is no argument. */
const toggle =
  (key: 'timer' | 'changes' | 'bail' | 'echo'): Run =>
  ({ state }, word?: string) => {
    if (word === undefined) inform(`${key} is ${state[key] ? 'on' : 'off'}`);
    else state[key] = booleanFrom(word);
  };

const mode: Run = ({ format }, word?: string, table = 'table') => {
  if (word === undefined) return inform(`mode is ${format.mode}; there are ${modes.join(', ')}`);
  // sqlite3 also accepts "lines" and "columns".
  const chosen = choose(word.replace(/^(line|column)s$/, '$1'), modes);
  if (chosen !== 'insert' && table !== 'table') throw invalidArguments;
  setMode(format, chosen);
  format.table = table;
};

/** One column of the rows of sqlite_schema, or of its substitute, that match a condition. */
const fromSchema = async (
  session: ShellSession,
  column: string,
  where: string,
  source = 'sqlite_schema',
): Promise<string[]> => {
  const result = await session.run(`SELECT ${column} FROM ${source} WHERE ${where}`);
  if (result.kind === 'failed') throw new CodedError('bad_request', result.message);
  return result.kind === 'rows' ? result.rows.map(([text]) => String(text)) : [];
};

/** Prints names down the columns of a page that is 80 characters wide. */
const listNames =
  (where: string): Run =>
  async (session, pattern = '%') => {
    const condition = `${where} AND tbl_name LIKE ${quoteString(pattern)} ORDER BY name`;
    const names = await fromSchema(session, 'name', condition, await objectsSql(session.client));
    const width = names.reduce((max, name) => Math.max(max, stringWidth(name)), 0);
    const namesPerLine = Math.max(1, Math.floor(80 / (width + 2)));
    const height = Math.ceil(names.length / namesPerLine);
    for (let line = 0; line < height; line++) {
      const shown = names.filter((_, at) => at % height === line);
      await session.write(`${shown.map((name) => alignLeft(name, width)).join('  ')}\n`);
    }
  };

const tables = listNames("type IN ('table', 'view') AND name NOT LIKE 'sqlite_%'");
const indexes = listNames("type = 'index'");

const schema: Run = async (session, pattern = '%') => {
  if (pattern.startsWith('-')) throw invalidArguments;
  const operator = /[*?[]/.test(pattern) ? 'GLOB' : 'LIKE';
  const where = `sql NOT NULL AND tbl_name ${operator} ${quoteString(pattern)}`;
  for (const sql of await fromSchema(session, 'sql', where)) {
    // As in sqlite3. Virtual tables create their shadow tables with quoted names, so when this
    // output is run as a script, such a table may exist already.
    const statement = scriptStatementOf(sql).replace(/^CREATE TABLE (?=["'])/, '$&IF NOT EXISTS ');
    await session.write(statement);
  }
};

const printResponse = async (session: ShellSession, path: string): Promise<void> => {
  const body = await session.client.request({ path });
  await session.write(body.endsWith('\n') ? body : `${body}\n`);
};

const restore: Run = async ({ client, connection }, file) => {
  // The load is a separate request, and would wait for the writer until the server rolled this
  // shell's own transaction back for keeping it waiting.
  if (connection.transaction === 'open') {
    const hint = 'Run COMMIT or ROLLBACK first.';
    throw new CodedError('usage', '.restore cannot run in a transaction', { hint });
  }
  await loadFile(client, file);
  inform(`loaded ${file}`);
};

/**
 * The first argument is a file, as in rqlite. In sqlite3 it is a table, so a table's name is
 * refused: `.dump users` would otherwise save the whole database in a file named "users".
 */
const dump: Run = async (session, file = '-', tables = '') => {
  const tableFilter = tables === '' ? '' : `&tables=${encodeURIComponent(tables)}`;
  const path = `/db/backup?fmt=sql${tableFilter}`;
  if (file.startsWith('--')) throw invalidArguments;
  if (file === '-') {
    const { body } = await session.client.openSuccessful({ path, timeoutMs: workTimeoutMs });
    try {
      for await (const chunk of body) await session.write(chunk as Buffer);
    } catch (cause) {
      throw new CodedError('unreachable', `the dump is incomplete: ${messageOf(cause)}`, { cause });
    }
    return;
  }
  // A failure of this check must not stop the dump: a user may be allowed to dump but not to query.
  const named = await fromSchema(session, 'name', `name LIKE ${quoteString(file)}`).catch(() => []);
  if (named.length === 0) return saveBackup(session.client, path, file);
  throw new CodedError('usage', `${file} is a table, but .dump takes the name of a file first`, {
    hint: `Print the table with ".dump - ${named.join()}", or write that file with ".dump ./${file}".`,
  });
};

const redirect =
  (scope: 'output' | 'once'): Run =>
  async (session, ...args) => {
    const [file = 'stdout', ...extra] = args.filter((word) => !/^--?bom$/.test(word));
    // In sqlite3 these begin an option or a pipe to a program. Neither must become a file's name.
    if (/^[-|]/.test(file) || extra.length > 0) throw invalidArguments;
    await session.redirect(file, scope);
    // Without this mark, Excel does not read a file as UTF-8.
    if (args.some((word) => word.startsWith('-'))) await session.write('\ufeff');
  };

const exit: Run = (session, code = '0') => {
  // As in sqlite3, only a code other than 0 also ends the scripts that are reading this one.
  const exitCode = integerFrom(code);
  if (exitCode !== 0) process.exitCode = exitCode;
  session.ending = exitCode === 0 ? 'input' : 'shell';
};

const show: Run = (session) => {
  const settings = { server: session.client.connection.url, ...session.format, ...session.state };
  return session.write(
    formatTable(Object.entries(settings).map(([name, value]) => [name, String(value)])),
  );
};

const stepDown: Run = async ({ client }, id?: string) => {
  await client.request({ method: 'POST', path: '/leader?wait=true', body: JSON.stringify({ id }) });
  inform('leadership was transferred');
};

const remove: Run = async ({ client }, id) => {
  await client.request({ method: 'DELETE', path: '/remove', body: JSON.stringify({ id }) });
  inform(`${id} was removed`);
};

const snapshot: Run = async ({ client }, kept = '0') =>
  inform((await takeSnapshot(client, integerFrom(kept))).trimEnd());

const help: Run = (session) =>
  session.write(formatTable(dotCommands.map(([usage, description]) => [usage, description])));

/** A command that changes the output format. `settings` turns its arguments into the changes. */
const formatCommand =
  (settings: (...args: readonly string[]) => Partial<ShellSession['format']>): Run =>
  ({ format }, ...args) =>
    Object.assign(format, settings(...args));

const headers = formatCommand((word) => ({ headers: booleanFrom(word) }));
const nullValue = formatCommand((text) => ({ nullValue: text }));
const separators = formatCommand((separator, row) => ({
  separator,
  ...(row && { rowSeparator: row }),
}));
const widths = formatCommand((...words) => ({ widths: words.map(integerFrom) }));
const backup: Run = ({ client }, file) => saveBackup(client, '/db/backup', file);
const print: Run = (session, ...words) => session.write(`${words.join(' ')}\n`);
const nodes: Run = (session, all) =>
  printResponse(session, `/nodes?pretty${all ? '&nonvoters' : ''}`);

const consistency: Run = ({ state }, word?: string) => {
  if (word === undefined) inform(`consistency is ${state.level}; there are ${levels.join(', ')}`);
  else state.level = choose(word, levels);
};

/** As in sqlite3, these can be abbreviated. The first one that matches is taken. */
const sqliteCommands: readonly DotCommand[] = [
  ['.backup FILE', 'save the database as a SQLite file', backup],
  ['.bail [on|off]', 'stop a script or pasted input at its first error', toggle('bail')],
  ['.changes [on|off]', 'show how many rows a write changed', toggle('changes')],
  ['.dump [FILE] [TABLE,TABLE]', 'print the database as SQL, or save it; FILE - prints', dump],
  ['.echo [on|off]', 'print each command before it runs', toggle('echo')],
  ['.exit [CODE]', 'exit the shell (also Ctrl-D)', exit],
  ['.headers on|off', 'print the names of columns', headers],
  ['.help [...]', 'list the commands', help],
  ['.import [OPTION...] FILE TABLE', 'add the rows of a CSV file to a table', importCsv],
  ['.indexes [TABLE]', 'list indexes', indexes],
  ['.indices [TABLE]', 'the same as .indexes', indexes],
  ['.mode [MODE] [TABLE]', modes.join(', '), mode],
  ['.nullvalue TEXT', 'print TEXT for NULL, and import it as NULL', nullValue],
  ['.output [--bom] [FILE]', 'write results to FILE, or print them again', redirect('output')],
  ['.once [--bom] FILE', 'write the next results to FILE; --bom is for Excel', redirect('once')],
  ['.print [TEXT...]', 'print text', print],
  ['.quit', 'end this script, or exit the shell', exit],
  [
    '.read FILE',
    'run the statements and commands of a file',
    (session, file) => session.read(file),
  ],
  ['.restore FILE', 'load SQL text, or replace the database with a SQLite file', restore],
  ['.schema [TABLE]', 'show CREATE statements', schema],
  ['.separator COLUMN [ROW]', 'set the separators for output and .import', separators],
  ['.show', 'show the settings of this shell', show],
  ['.tables [TABLE]', 'list tables and views; % is a wildcard', tables],
  ['.timeout [MS]', 'do nothing, because writes wait for their turn anyway', () => undefined],
  ['.timer [on|off]', 'show how long each statement takes', toggle('timer')],
  ['.width [N...]', 'set the widths of columns; a negative one aligns right', widths],
];

/** Every command, in the order of `.help`. */
export const dotCommands: readonly DotCommand[] = [
  ...sqliteCommands,
  [`.consistency [${levels.join('|')}]`, 'set the read consistency level', consistency],
  ['.leader', 'show the leader', (session) => printResponse(session, '/leader?pretty')],
  ['.nodes [all]', 'list the members; "all" includes read replicas', nodes],
  ['.ready', 'show whether this node is ready', (session) => printResponse(session, '/readyz')],
  ['.reap', 'remove obsolete files', async (session) => session.write(await reap(session.client))],
  ['.remove NAME', 'remove a member permanently', remove],
  ['.snapshot [N]', 'make applied entries durable and compact the log, keeping N', snapshot],
  [
    '.status',
    'show the status of this node',
    (session) => printResponse(session, '/status?pretty'),
  ],
  ['.stepdown [NAME]', 'transfer leadership to another node', stepDown],
];

/** The name of a command, with its dot. */
export const nameOfCommand = ([usage]: DotCommand): string => usage.replace(/ .*/, '');

/** What to use instead of the other commands of sqlite3 and rqlite. A key lists their names. */
const alternatives: Readonly<Record<string, string>> = {
  'archive auth check dbconfig dbinfo dbtotxt expert filectrl imposter intck limit lint log nonce progress recover selftest session sha3sum testcase testctrl vfsinfo vfslist vfsname':
    'It needs a local database: save one with .backup FILE, and open that with sqlite3.',
  'binary crlf crnl prompt': 'Leave it out, or set the end of a row with .separator.',
  blobarray: "Use .mode quote, which shows BLOBs as X'0aff'.",
  boot: 'Use .restore FILE, which works with any number of nodes.',
  'cd shell system': 'Run that before or after `stockade shell`.',
  'clone save': 'Use .backup FILE.',
  'connection databases open': 'A cluster has one database. Choose the cluster with --server.',
  'eqp explain scanstats stats trace': 'Use EXPLAIN QUERY PLAN, .timer on or `stockade top`.',
  'excel www': 'Use .mode csv and .once --bom FILE.',
  expvar: 'Metrics are available at /metrics.',
  'extensions load': 'The server loads extensions: see docs/guides/extensions.md.',
  forcewrites: 'The server detects writes automatically.',
  fullschema: 'Use .schema.',
  parameter: 'Write the values into the statement.',
  sysdump: '.output FILE, then .status and .nodes all write to that file.',
  version: 'Use SELECT sqlite_version().',
};

/** A full name wins over an abbreviation. A lone dot would otherwise abbreviate `.backup`. */
const findCommand = (name: string): DotCommand | undefined =>
  dotCommands.find((command) => nameOfCommand(command) === name) ??
  sqliteCommands.find((command) => name !== '.' && nameOfCommand(command).startsWith(name));

const hintForUnknown = (name: string): string => {
  const withoutDot = name.slice(1);
  for (const [names, alternative] of Object.entries(alternatives)) {
    if (names.split(' ').includes(withoutDot)) return alternative;
  }
  return `Did you mean ${closest(name, dotCommands.map(nameOfCommand))}? .help lists them.`;
};

const acceptsArgumentCount = (usage: string, count: number): boolean => {
  const argumentsIn = (text: string): number => text.split(' ').length - 1;
  const withoutOptional = usage.replace(/ \[.*\]/, '');
  const countMax = usage.includes('...') ? Infinity : argumentsIn(usage);
  return count >= argumentsIn(withoutOptional) && count <= countMax;
};

/**
 * Runs a dot command. `name` includes the dot.
 * @throws CodedError `usage` for an unknown command or invalid arguments, or the command's error
 */
export const runDotCommand: RunDotCommand = async (session, name, args) => {
  const found = findCommand(name);
  if (found === undefined) {
    throw new CodedError('usage', `there is no command ${name}`, { hint: hintForUnknown(name) });
  }
  const [usage, description, run] = found;
  try {
    if (!acceptsArgumentCount(usage, args.length)) throw invalidArguments;
    await run(session, ...args);
  } catch (error) {
    if (error !== invalidArguments) throw error;
    const hint = `usage: ${usage}: ${description}`;
    throw new CodedError('usage', `invalid arguments for ${name}`, { hint });
  }
};

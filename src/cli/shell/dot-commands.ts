// The shell's dot commands. `.help` and tab completion are generated from the tables below.

import { workTimeoutMs } from '#cli/client/api-client.ts';
import { reap, takeSnapshot } from '#cli/client/maintenance-commands.ts';
import { loadFile, saveBackup } from '#cli/client/transfer.ts';
import { inform } from '#command-line/process-io.ts';
import { closestName } from '#config/spelling.ts';
import { CodedError, messageOf } from '#errors.ts';
import { quoteString } from '#sql/names.ts';
import { scriptStatementOf } from '#sql/split-sql.ts';
import { formatTable } from '#text/table.ts';
import { levels } from './connection.ts';
import { importCsv } from './import-csv.ts';
import { modes, setMode } from './render.ts';
import type { RunDotCommand, ShellSession } from './session.ts';

type Run = (session: ShellSession, ...args: readonly string[]) => unknown;

/** `usage` is the name, and then the arguments, of which those in brackets are optional. */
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

const toggle =
  (key: 'timer' | 'changes' | 'bail' | 'echo'): Run =>
  ({ state }, word?: string) => {
    if (word === undefined) inform(`${key} is ${state[key] ? 'on' : 'off'}`);
    else state[key] = booleanFrom(word);
  };

const mode: Run = ({ format }, word?: string, table = 'table') => {
  if (word === undefined) return inform(`mode is ${format.mode}; there are ${modes.join(', ')}`);
  const chosen = choose(word.replace(/^(line|column)s$/, '$1'), modes);
  if (chosen !== 'insert' && table !== 'table') throw invalidArguments;
  setMode(format, chosen);
  format.table = table;
};

/** One column of the rows of sqlite_schema that match a condition. */
const fromSchema = async (session: ShellSession, column: string, where: string): Promise<string[]> => {
  const result = await session.run(`SELECT ${column} FROM sqlite_schema WHERE ${where}`);
  if (result.kind === 'failed') throw new CodedError('bad_request', result.message);
  return result.kind === 'rows' ? result.rows.map(([text]) => String(text)) : [];
};

/** Prints names down the columns of a page that is 80 characters wide. */
const listNames =
  (where: string): Run =>
  async (session, pattern = '%') => {
    const condition = `${where} AND tbl_name LIKE ${quoteString(pattern)} ORDER BY name`;
    const names = await fromSchema(session, 'name', condition);
    const width = names.reduce((max, name) => Math.max(max, name.length), 0);
    const height = Math.ceil(names.length / (Math.floor(80 / (width + 2)) || 1));
    for (let line = 0; line < height; line++) {
      const shown = names.filter((_, at) => at % height === line);
      await session.write(`${shown.map((name) => name.padEnd(width)).join('  ')}\n`);
    }
  };

const tables = listNames("type IN ('table', 'view') AND name NOT LIKE 'sqlite_%'");
const indexes = listNames("type = 'index'");

const schema: Run = async (session, pattern = '%') => {
  if (pattern.startsWith('-')) throw invalidArguments;
  const where = `sql NOT NULL AND tbl_name ${/[*?[]/.test(pattern) ? 'GLOB' : 'LIKE'} ${quoteString(pattern)}`;
  for (const sql of await fromSchema(session, 'sql', where))
    await session.write(
      scriptStatementOf(sql).replace(/^CREATE TABLE (?=["'])/, '$&IF NOT EXISTS '),
    );
};

const get = async (session: ShellSession, path: string): Promise<void> =>
  session.write((await session.client.request({ path })).replace(/\n?$/, '\n'));

const restore: Run = async ({ client, connection }, file) => {
  // The load would wait for the transaction, and so end it.
  if (connection.transaction === 'open') {
    const hint = 'Run COMMIT or ROLLBACK first.';
    throw new CodedError('usage', '.restore cannot run in a transaction', { hint });
  }
  await loadFile(client, file);
  inform(`loaded ${file}`);
};

/** The argument is a file, as in rqlite. In sqlite3 it is a table, so that is refused. */
const dump: Run = async (session, file = '-', tables = '') => {
  const path = `/db/backup?fmt=sql${tables && `&tables=${encodeURIComponent(tables)}`}`;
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
  // A user may have the permission to dump, but not to query.
  const named = await fromSchema(session, 'name', `name LIKE ${quoteString(file)}`).catch(() => []);
  if (named.length === 0) return saveBackup(session.client, path, file);
  throw new CodedError('usage', `${file} is a table, but .dump takes the name of a file first`, {
    hint: `Print the table with ".dump - ${named.join()}", or write that file with ".dump ./${file}".`,
  });
};

const redirect =
  (scope: 'output' | 'once'): Run =>
  (session, file = 'stdout') => {
    if (/^[-|]/.test(file)) throw invalidArguments;
    return session.redirect(file, scope);
  };

const exit: Run = (session, code = '0') => {
  const isPlain = integerFrom(code) === 0;
  if (!isPlain) process.exitCode = Number(code);
  session.ending = isPlain ? 'input' : 'shell';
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

const assign =
  (settings: (...args: readonly string[]) => Partial<ShellSession['format']>): Run =>
  ({ format }, ...args) =>
    Object.assign(format, settings(...args));

const headers = assign((word) => ({ headers: booleanFrom(word) }));
const nullValue = assign((text) => ({ nullValue: text }));
const separators = assign((separator, row) => ({ separator, ...(row && { rowSeparator: row }) }));
const widths = assign((...words) => ({ widths: words.map(integerFrom) }));
const backup: Run = ({ client }, file) => saveBackup(client, '/db/backup', file);
const print: Run = (session, ...words) => session.write(`${words.join(' ')}\n`);
const nodes: Run = (session, all) => get(session, `/nodes?pretty${all ? '&nonvoters' : ''}`);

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
  ['.import [--csv] [--skip N] FILE TABLE', 'add the rows of a CSV file to a table', importCsv],
  ['.indexes [TABLE]', 'list indexes', indexes],
  ['.indices [TABLE]', 'the same as .indexes', indexes],
  ['.mode [MODE] [TABLE]', modes.join(', '), mode],
  ['.nullvalue TEXT', 'print TEXT for NULL', nullValue],
  ['.output [FILE]', 'write results to FILE; without FILE, print them again', redirect('output')],
  ['.once FILE', 'write the results of the next command to FILE', redirect('once')],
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
  ['.leader', 'show the leader', (session) => get(session, '/leader?pretty')],
  ['.nodes [all]', 'list the members; "all" includes read replicas', nodes],
  ['.ready', 'show whether this node is ready', (session) => get(session, '/readyz')],
  ['.reap', 'remove obsolete files', async (session) => session.write(await reap(session.client))],
  ['.remove NAME', 'remove a member permanently', remove],
  ['.snapshot [N]', 'make applied entries durable and compact the log, keeping N', snapshot],
  ['.status', 'show the status of this node', (session) => get(session, '/status?pretty')],
  ['.stepdown [NAME]', 'transfer leadership to another node', stepDown],
];

/** The name of a command, with its dot. */
export const nameOfCommand = ([usage]: DotCommand): string => usage.replace(/ .*/, '');

/** What to use instead of the other commands of sqlite3 and rqlite. */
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
  'excel www': 'Use .mode csv and .once FILE.',
  expvar: 'Metrics are available at /metrics.',
  'extensions load': 'The server loads extensions: see docs/guides/extensions.md.',
  forcewrites: 'The server detects writes automatically.',
  fullschema: 'Use .schema.',
  parameter: 'Write the values into the statement.',
  sysdump: '.output FILE, then .status and .nodes all write to that file.',
  version: 'Use SELECT sqlite_version().',
};

/** Runs a dot command. @throws CodedError `usage` for an unknown one, with a suggestion */
export const runDotCommand: RunDotCommand = async (session, name, args) => {
  const found =
    dotCommands.find((command) => nameOfCommand(command) === name) ??
    sqliteCommands.find((command) => name !== '.' && nameOfCommand(command).startsWith(name));
  if (found === undefined) {
    const [
      ,
      hint = `Did you mean ${closestName(name, dotCommands.map(nameOfCommand))}? .help lists them.`,
    ] =
      Object.entries(alternatives).find(([names]) => names.split(' ').includes(name.slice(1))) ??
      [];
    throw new CodedError('usage', `there is no command ${name}`, { hint });
  }
  const [usage, description, run] = found;
  const countMin = usage.replace(/ \[.*\]/, '').split(' ').length - 1;
  const countMax = usage.includes('...') ? Infinity : usage.split(' ').length - 1;
  try {
    if (args.length < countMin || args.length > countMax) throw invalidArguments;
    await run(session, ...args);
  } catch (error) {
    if (error !== invalidArguments) throw error;
    const hint = `usage: ${usage}: ${description}`;
    throw new CodedError('usage', `invalid arguments for ${name}`, { hint });
  }
};

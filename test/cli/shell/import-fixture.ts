// A shell on a test server, and files for it to import.
import assert from 'node:assert/strict';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Readable } from 'node:stream';
import { mock, type TestContext } from 'node:test';
import { ApiClient } from '#cli/client/api-client.ts';
import { runDotCommand } from '#cli/shell/dot-commands.ts';
import type { Format } from '#cli/shell/format.ts';
import { ShellSession } from '#cli/shell/session.ts';
import { SingleStatements } from '#cli/shell/single-statements.ts';
import { StreamConnection } from '#cli/shell/stream-connection.ts';
import { basic, openTestApiServer, testPassword } from '#test/http/test-api-server.ts';

export const setUp = async (
  context: TestContext,
  user = 'admin',
  style: Format['style'] = 'sqlite3',
) => {
  const server = await openTestApiServer(context, { foreignKeys: true });
  const directory = mkdtempSync(join(tmpdir(), 'stockade-import-'));
  const client = new ApiClient({
    url: new URL(`https://127.0.0.1:${server.port}`),
    ca: server.certificate.ca,
    certificate: undefined,
    authorization: basic(user, testPassword),
    credentialsHint: '',
  });
  context.after(() => {
    client.close();
    rmSync(directory, { recursive: true });
  });
  const sql = async (...statements: readonly string[]) => {
    const body = JSON.stringify(statements);
    return JSON.parse((await server.send('POST', '/db/request', { user: 'admin', body })).text);
  };
  /** `FILE` in the script is a file with the given name and content. */
  const shell = async (script: string | Buffer, name = 'f.csv', content: string | Buffer = '') => {
    const path = join(directory, name);
    writeFileSync(path, content);
    const stream = user === 'admin' ? new StreamConnection(client, true) : undefined;
    const session = new ShellSession({
      runDotCommand,
      client,
      connection: stream ?? new SingleStatements(client, '/db/execute'),
      isInteractive: false,
      format: { style, mode: 'list' },
      level: 'weak',
    });
    let messages = '';
    const write = mock.method(process.stderr, 'write', (text: string) => {
      messages += text;
      return true;
    });
    const bytes =
      typeof script === 'string' ? Buffer.from(script.replaceAll('FILE', path)) : script;
    await session.runScript(Readable.from([bytes])).finally(() => write.mock.restore());
    const { columns, values = [] } = (await sql('SELECT * FROM t')).results[0];
    return { path, messages, hasFailed: session.failures > 0, columns, rows: values };
  };
  /** `table` is the definition of the table `t`, if it exists. */
  const load = async (
    content: string | Buffer,
    { table = '', name = 'f.csv', before = '', options = '' } = {},
  ) => {
    await sql('DROP TABLE IF EXISTS t', ...(table ? [`CREATE TABLE t${table}`] : []));
    return shell(`${before}\n.import ${options} FILE t`, name, content);
  };
  const stores = async (rows: unknown, ...input: Parameters<typeof load>) => {
    const result = await load(...input);
    assert.deepEqual([result.hasFailed, result.rows], [false, rows], result.messages);
    return result;
  };
  const refuses = async (cause: RegExp, ...input: Parameters<typeof load>) => {
    const result = await load(...input);
    assert.deepEqual([result.hasFailed, result.rows], [true, []], result.messages);
    assert.match(result.messages, cause);
  };
  return { sql, shell, load, stores, refuses };
};

// An API server and the command's modules, in this process, from this or an earlier source tree.
import assert from 'node:assert/strict';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Readable } from 'node:stream';
import { mock, type TestContext } from 'node:test';
import { systemEffects } from '#base/io/effects.ts';
import type { RequestLimits } from '#db/load/scan-script.ts';
import { loadJobOf } from '#test/http/local-load.ts';
import { contentFrom, objectsSql, type Rows } from './oracle.ts';

/** The modules that are compared, which 1.5 has too. */
type Modules = typeof import('#test/http/test-api-server.ts') &
  typeof import('#cli/client/api-client.ts') &
  typeof import('#cli/client/transfer.ts') &
  typeof import('#cli/backups/restore-in-steps.ts') &
  typeof import('#cli/shell/session.ts') &
  typeof import('#cli/shell/stream-connection.ts') &
  typeof import('#db/load/upload.ts');

const modulePaths = [
  'test/http/test-api-server.ts',
  'src/cli/client/api-client.ts',
  'src/cli/client/transfer.ts',
  'src/cli/backups/restore-in-steps.ts',
  'src/cli/shell/session.ts',
  'src/cli/shell/stream-connection.ts',
  'src/db/load/upload.ts',
];

/** Each method that runs a script returns its error, or undefined if it has succeeded. */
export type Target = Awaited<ReturnType<typeof openTarget>>;

interface TargetOptions {
  /** Of a source tree with its dependencies. */
  readonly root?: string | undefined;
  readonly requestLimits?: RequestLimits;
}

export const openTarget = async (
  context: { readonly after: (cleanup: () => unknown) => void },
  foreignKeys: boolean,
  { root = join(import.meta.dirname, '../../..'), requestLimits }: TargetOptions = {},
) => {
  const loaded = await Promise.all(modulePaths.map((path) => import(join(root, path))));
  const modules: Modules = Object.assign({}, ...loaded);
  const server = await modules.openTestApiServer(context as TestContext, {
    foreignKeys,
    // Up to 1.7, the API server has an option of its own.
    ...({ apiServer: { foreignKeys } } as object),
  });
  const { backend } = server;
  const uploadOptions = { ...systemEffects, dataDirectory: backend.directory, requestLimits };
  backend.openLoad = () => Promise.resolve(loadJobOf(new modules.Upload(uploadOptions)));
  const client = new modules.ApiClient({
    url: new URL(`https://127.0.0.1:${server.port}`),
    ca: server.certificate.ca,
    certificate: undefined,
    authorization: modules.basic('admin', modules.testPassword),
    credentialsHint: '',
  });
  const directory = mkdtempSync(join(tmpdir(), 'stockade-scripts-'));
  context.after(() => {
    client.close();
    rmSync(directory, { recursive: true });
  });
  const fileWith = (text: string): string => {
    writeFileSync(join(directory, 'script.sql'), text);
    return join(directory, 'script.sql');
  };
  const send = async (path: string, body: unknown, method = 'POST'): Promise<string> => {
    const text = typeof body === 'string' ? body : JSON.stringify(body);
    return (await server.send(method, path, { user: 'admin', body: text })).text;
  };
  const query = async (texts: readonly string[]): Promise<readonly Rows[]> => {
    const text = texts.length === 0 ? '{"results":[]}' : await send('/db/query', texts);
    assert.doesNotMatch(text, /"error"/);
    return (JSON.parse(text).results as { values?: Rows }[]).map(({ values = [] }) => values);
  };
  const tablesIn = (objects: Rows): readonly string[] =>
    objects.filter(([type]) => type === 'table').map(([, name]) => String(name));

  return {
    send,
    content: async (): Promise<string> => {
      const [objects = []] = await query([objectsSql]);
      const tables = tablesIn(objects);
      const rows = await query(tables.map((table) => `SELECT * FROM "${table}"`));
      return contentFrom(objects, (table) => rows[tables.indexOf(table)] ?? []);
    },
    /** Replaces the content of the database. */
    reset: async (setup: readonly string[]): Promise<void> => {
      const [objects = []] = await query([objectsSql]);
      const drops = tablesIn(objects).map((table) => `DROP TABLE "${table}"`);
      const response = await send('/db/execute', ['PRAGMA foreign_keys=OFF', ...drops, ...setup]);
      assert.doesNotMatch(response, /"error"/);
    },
    restore: (text: string) => asCommand(() => modules.loadFile(client, fileWith(text))),
    restoreInSteps: (text: string, point?: string) =>
      asCommand(() => {
        const from = point === undefined ? undefined : modules.parseResumePoint(point);
        return modules.restoreInSteps(client, fileWith(text), from);
      }),
    shell: (text: string) =>
      asCommand(async () => {
        const session = new modules.ShellSession({
          runDotCommand: () => assert.fail(),
          client,
          connection: new modules.StreamConnection(client, true),
          isInteractive: false,
          format: { style: 'sqlite3', mode: 'list' },
          level: 'weak',
        });
        await session.runScript(Readable.from([Buffer.from(text)]));
        await session.close();
        if (session.failures > 0) throw new Error('the shell has failed');
      }),
  };
};

/** Returns all output of a command that fails. Removes the signal handlers that it installs. */
export const asCommand = async (work: () => Promise<void>): Promise<string | undefined> => {
  let output = '';
  const write = mock.method(process.stderr, 'write', (text: string) => {
    output += text;
    return true;
  });
  const signals = ['SIGINT', 'SIGTERM'] as const;
  const handlers = signals.flatMap((signal) => process.listeners(signal));
  try {
    await work();
    return undefined;
  } catch (error) {
    const { message, details } = error as Error & { details?: { hint?: string } };
    return `${output}${message}. ${details?.hint ?? ''}`;
  } finally {
    write.mock.restore();
    for (const signal of signals)
      for (const handler of process.listeners(signal))
        if (!handlers.includes(handler)) process.off(signal, handler);
  }
};

// The client's tarball in an empty project, with the guide's examples and the printed variables.
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { readdirSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { promisify } from 'node:util';
import { temporaryDirectory } from '#test/db/support.ts';
import { Cluster } from '#test/harness/cluster.ts';
import { timeoutMs } from '#test/harness/wait.ts';
import { clients, installWithPrisma } from '#test/orms/install.ts';
import { root } from '#test/structure/source-text.ts';
import { packClient } from '../../../tools/package/client-package.mjs';
import { exampleWith } from './guide.ts';
import { checkRuntime } from './runtime-check.ts';

test('the tarball installs alone, and works as the guide says, in CommonJS and beside nock', async (t) => {
  const project = temporaryDirectory(t);
  const modules = join(project, 'node_modules');
  const run = async (program: string, ...args: readonly string[]): Promise<string> =>
    (await promisify(execFile)(program, args, { cwd: project, timeout: timeoutMs })).stdout;
  const tarball = await packClient(temporaryDirectory(t), project);
  await run('npm', 'install', '--offline', '--no-audit', '--prefix', project, tarball);
  assert.deepEqual(readdirSync(modules), ['.package-lock.json', 'stockadedb-client']);

  const cluster = await Cluster.start(1);
  t.after(() => cluster.remove());
  const variables = cluster.stdout.match(/^ {2}export .+$/gm) ?? [];
  const runExample = (code: string, exports: readonly string[]): Promise<string> => {
    writeFileSync(join(project, 'app.mjs'), code);
    return run('sh', '-ec', [...exports, '"$0" app.mjs'].join('\n'), process.execPath);
  };
  const first = exampleWith('stockadedb-client');
  assert.equal(await runExample(first, variables.slice(0, 3)), "[ { id: 1, text: 'hello' } ]\n");

  // A bundle needs no other package, and no banner.
  const bundler = join(root, 'node_modules/.bin/esbuild');
  for (const [format, name] of [
    ['esm', 'bundle.mjs'],
    ['cjs', 'bundle.cjs'],
  ] as const) {
    const imports = /^import .*\n/gm;
    const entry = `${first.match(imports)?.join('')}(async () => {${first.replace(imports, '')}})();`;
    writeFileSync(join(project, 'entry.mjs'), entry);
    const outfile = join(temporaryDirectory(t), name);
    await run(
      bundler,
      'entry.mjs',
      '--bundle',
      '--platform=node',
      `--format=${format}`,
      `--outfile=${outfile}`,
    );
    assert.match(await runExample(`import '${outfile}';`, variables.slice(0, 3)), /id: 2/);
  }

  await installWithPrisma();
  for (const name of ['@libsql', '@prisma', 'drizzle-orm', 'kysely', 'nock'])
    symlinkSync(join(clients, 'node_modules', name), join(modules, name));
  symlinkSync(join(root, 'node_modules/@types'), join(modules, '@types'));
  await runExample(`${exampleWith('authToken')}await db.execute('SELECT * FROM note');`, variables);

  // As in Jest, `require` cannot load an ES module.
  await checkRuntime(cluster, project, [process.execPath, '--no-require-module'], 'app.cjs', false);
  await checkRuntime(cluster, project, [process.execPath], 'app.mjs');

  const uses = `import * as stock from '@libsql/client/web';
    import { connection, retrying, withExtendedCodes } from 'stockadedb-client';
    const config = connection({ urls, token, ca });
    void retrying(() => withExtendedCodes(stock.createClient)(config).execute('')).then(({ rows }) => rows);
    // @ts-expect-error
    createClient({ urls: 4001 });`;
  writeFileSync(join(project, 'app.mts'), first + uses);
  const inCommonJs = `import { connection } from 'stockadedb-client';
    // @ts-expect-error
    connection({ urls: 4001 });`;
  writeFileSync(join(project, 'app.cts'), inCommonJs);
  const options = '--noEmit --strict --exactOptionalPropertyTypes --module node16 --types node';
  await run(join(root, 'node_modules/.bin/tsc'), ...options.split(' '), 'app.mts', 'app.cts');

  // The ORMs' own declarations have errors, so this run skips those of all packages.
  const orms = ['drizzle(', 'LibsqlDialect(', 'PrismaLibSql('].map((text) => {
    const name = `${text.slice(0, -1)}.mts`;
    const expectation = "const expected: import('@libsql/client').Client = client;\n";
    writeFileSync(join(project, name), first + expectation + exampleWith(text));
    return name;
  });
  await run(join(root, 'node_modules/.bin/tsc'), ...options.split(' '), '--skipLibCheck', ...orms);
});

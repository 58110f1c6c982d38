// The client's tarball in an empty project, with the guide's examples and the printed variables.
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { readdirSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { promisify } from 'node:util';
import { temporaryDirectory } from '#test/db/support.ts';
import { Cluster } from '#test/harness/cluster.ts';
import { timeoutMs } from '#test/harness/wait.ts';
import { clients, install } from '#test/orms/install.ts';
import { root } from '#test/structure/source-text.ts';
import { packClient } from '../../../tools/package/client-package.mjs';

const guide = readFileSync(join(root, 'docs/guides/orms.md'), 'utf8');
const examples = [...guide.matchAll(/^```js\n([\s\S]*?)^```/gm)].map(([, code = '']) => code);
const exampleWith = (text: string): string =>
  examples.find((code) => code.includes(text)) ?? assert.fail(`no example has ${text}`);

test("the tarball installs alone, and the guide's examples run and have valid types", async (t) => {
  const project = temporaryDirectory(t);
  const modules = join(project, 'node_modules');
  const run = async (program: string, ...args: readonly string[]): Promise<string> =>
    (await promisify(execFile)(program, args, { cwd: project, timeout: timeoutMs })).stdout;
  const tarball = packClient(temporaryDirectory(t), project);
  await run('npm', 'install', '--offline', '--no-audit', '--prefix', project, tarball);
  assert.deepEqual(readdirSync(modules), ['.package-lock.json', 'stockadedb-client']);
  await install(clients);
  symlinkSync(join(clients, 'node_modules/@libsql'), join(modules, '@libsql'));
  symlinkSync(join(root, 'node_modules/@types'), join(modules, '@types'));

  const cluster = await Cluster.start(1);
  t.after(() => cluster.remove());
  const variables = cluster.stdout.match(/^ {2}export .+$/gm) ?? [];
  const runExample = (code: string, exports: readonly string[]): Promise<string> => {
    writeFileSync(join(project, 'app.mjs'), code);
    return run('sh', '-ec', [...exports, '"$0" app.mjs'].join('\n'), process.execPath);
  };
  const first = exampleWith('stockadedb-client');
  assert.equal(await runExample(first, variables.slice(0, 3)), "[ { id: 1, text: 'hello' } ]\n");
  await runExample(`${exampleWith('authToken')}await db.execute('SELECT * FROM note');`, variables);

  writeFileSync(
    join(project, 'app.mts'),
    `${first}// @ts-expect-error\nconnection({ urls: 4001 });\n`,
  );
  const options = '--noEmit --strict --exactOptionalPropertyTypes --module nodenext --types node';
  await run(join(root, 'node_modules/.bin/tsc'), ...options.split(' '), 'app.mts');
});

// Checks the installed stockadedb-client with one runtime or tool, against a cluster of `up`.
//
//   node check-own-client.ts TOOL PROJECT CLUSTER-DIRECTORY
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { exampleWith } from '#test/clients/javascript/guide.ts';
import { checkRuntime } from '#test/clients/javascript/runtime-check.ts';

const [tool = '', project = '', directory = ''] = process.argv.slice(2);
const read = (name: string): string => readFileSync(join(directory, name), 'utf8');
const urls = (JSON.parse(read('cluster.json')).nodes as { url: string }[]).map(({ url }) => url);
const cluster = { directory, portBase: Number(new URL(urls[0] ?? '').port) };
const program = join(project, 'node_modules', '.bin', tool);

const env = {
  PATH: process.env['PATH'],
  DATABASE_URLS: urls.join(),
  DATABASE_TOKEN: read('application.token'),
  DATABASE_CA: join(directory, 'https-ca.crt'),
};
const run = (command: string, ...args: readonly string[]): string =>
  execFileSync(command, args, { cwd: project, env, encoding: 'utf8' });

const application = exampleWith('stockadedb-client');

/** The guide's application as the body of a test, in which nock mocks another host. */
const testOfGuide = (): string => {
  const imports = /^import .*\n/gm;
  return `import nock from 'nock';
    ${application.match(imports)?.join('')}
    test('the guide', async () => {
      nock('https://example.com').get('/').reply(200, 'mocked');
      ${application.replace(imports, '')}
      expect(await (await fetch('https://example.com')).text()).toBe('mocked');
      expect((await client.execute('SELECT text FROM note')).rows[0].text).toBe('hello');
    }, 60_000);`;
};

const checks: Readonly<Record<string, () => unknown>> = {
  node: () => checkRuntime(cluster, project, [program], 'app.mjs'),
  bun: () => checkRuntime(cluster, project, [program], 'app.mjs'),
  deno: () => checkRuntime(cluster, project, [program, 'run', '--allow-all'], 'app.mjs'),
  nock: () => checkRuntime(cluster, project, [process.execPath], 'app.cjs', false),
  jest: () => {
    // Jest runs CommonJS, and leaves installed packages as they are.
    const source = testOfGuide().replace(/import (.+) from (.+);/g, 'const $1 = require($2);');
    writeFileSync(join(project, 'guide.test.js'), source);
    run(process.execPath, program);
  },
  vitest: () => {
    writeFileSync(join(project, 'guide.test.mjs'), testOfGuide());
    run(process.execPath, program, 'run', '--globals');
  },
  esbuild: () => {
    // The command is for an ORM, which imports that package.
    writeFileSync(join(project, 'app.mjs'), `import '@libsql/client/web';\n${application}`);
    run('sh', '-c', exampleWith('esbuild', 'sh'));
    rmSync(join(project, 'node_modules'), { recursive: true });
    assert.match(run(process.execPath, 'bundle.mjs'), /text: 'hello'/);
  },
};

await (checks[tool] ?? assert.fail(`unknown tool ${tool}`))();

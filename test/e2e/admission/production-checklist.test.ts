// Runs the commands of docs/guides/production.md, with a directory and ports for each machine.
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { X509Certificate } from 'node:crypto';
import { copyFileSync, mkdirSync, readFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import { test } from 'node:test';
import { promisify } from 'node:util';
import { temporaryDirectory } from '#test/db/support.ts';
import { RunningCommand } from '#test/harness/command.ts';
import { freePortBase } from '#test/harness/ports.ts';
import { eventually } from '#test/harness/wait.ts';
import { stockadeProgram } from '#test/support/programs.ts';

const guide = readFileSync(new URL('../../../docs/guides/production.md', import.meta.url), 'utf8');

test('the checklist leads to three voters with backups, and a login for on call', async (t) => {
  const root = temporaryDirectory(t);
  const at = (...names: readonly string[]): string => join(root, ...names);
  for (const name of ['n1', 'n2', 'n3', 'laptop', 'store']) mkdirSync(at(name), { mode: 0o700 });
  const base = await freePortBase(3);
  const portOf = (node: string): number => base + 10 * (Number(node) - 1);
  const blocks = Array.from(guide.matchAll(/^```sh\n(.*?)\n```/gms), ([, commands = '']) =>
    commands
      .replace(/ +#.*/g, '')
      .replace('/srv/backups', at('store'))
      .replace(/n(\d)\.example\.com:4001/g, (_, node) => `127.0.0.1:${portOf(node)}`)
      .replace(
        /n(\d)\.example\.com/g,
        (_, node) => `127.0.0.1 --http-port ${portOf(node)} --peer-port ${portOf(node) + 1}`,
      ),
  );
  const nextBlock = (): string => blocks.shift() ?? assert.fail('the guide has more commands');
  const shell = async (machine: string, script: string): Promise<string> => {
    const program = `stockade() { '${process.execPath}' '${stockadeProgram}' "$@"; }`;
    const options = { cwd: at(machine), env: { PATH: '/usr/bin:/bin' } };
    const run = promisify(execFile)('bash', ['-e', '-c', `${program}\n${script}`], options);
    return (await run).stdout;
  };
  await using running = new AsyncDisposableStack();
  const start = (machine: string, line: string): RunningCommand =>
    running.adopt(
      new RunningCommand(line.split(' ').slice(1), { cwd: at(machine) }),
      async (command) => void (await command.stop('SIGINT')),
    );

  for (const _step of ['init', 'CA keys']) await shell('n1', nextBlock());
  const [run = '', admit = ''] = nextBlock().split('\n');
  await start('n1', run).waitForOutput(/"msg":"serving"/);
  const admitting = start('n1', admit);
  for (const line of nextBlock().split('\n')) {
    const [placeholder = '', name = ''] = /STK1-(n\d)-\.\.\./.exec(line) ?? [];
    const [token] = await admitting.waitForOutput(new RegExp(`STK1-${name}-\\S+(?=\\n)`));
    start(name, line.replace(placeholder, token));
  }
  assert.equal(await admitting.waitForExit(), 0, admitting.stderr);
  await eventually('there are three voters', async () => {
    return (await shell('n1', 'stockade nodes')).match(/^n\d +voter/gm)?.length === 3;
  });
  for (const node of ['n1', 'n2', 'n3']) {
    const certificate = new X509Certificate(readFileSync(at(node, 'stockade/certs/https.crt')));
    assert.ok(certificate.checkHost('db.example.com'), node);
    const config = readFileSync(at(node, 'stockade/node.yaml'), 'utf8');
    assert.match(config, /backups\.json/);
    assert.doesNotMatch(config, /foreignKeys/);
  }

  await shell('n1', nextBlock());
  for (const file of ['oncall.password', 'stockade/certs/client-ca.crt'])
    copyFileSync(at('n1', file), at('laptop', basename(file)));
  const queries = nextBlock();
  const asOnCall = (command: string) => shell('laptop', queries.replace('queries', command));
  await eventually('n2 has the login', () => asOnCall('queries').catch(() => undefined));
  await asOnCall('top');
  await assert.rejects(asOnCall('shell "SELECT 1"'), /permission/);

  const [check = '', ...trialRestore] = nextBlock().split('\n');
  await eventually('there is a backup, and one voter may fail', async () => {
    const report = await shell('n1', check).catch(() => '');
    return (
      /^ok +newest restorable moment/m.test(report) &&
      /^ok .*survives 1 failure/m.test(report) &&
      !/^WRONG/m.test(report)
    );
  });
  await shell('n1', trialRestore.join('\n'));
  assert.deepEqual(blocks, []);
});

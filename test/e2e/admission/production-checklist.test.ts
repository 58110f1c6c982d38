// Runs the commands of docs/guides/deployment.md#set-up-the-cluster, with a directory and ports for
// each machine. Then it replaces the leader behind the shipped configuration of HAProxy.
import assert from 'node:assert/strict';
import { execFile, spawn } from 'node:child_process';
import { X509Certificate } from 'node:crypto';
import { copyFileSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import { test } from 'node:test';
import { promisify } from 'node:util';
import { temporaryDirectory } from '#test/db/support.ts';
import { requires } from '#test/e2e/infrastructure/programs.ts';
import {
  balancerPortOf,
  behindBalancer,
  localBalancerConfig,
} from '#test/e2e/support/balancer-config.ts';
import { documentedArgs } from '#test/e2e/support/documented-commands.ts';
import { killAndWait } from '#test/e2e/support/run-node.ts';
import { RunningCommand } from '#test/harness/command.ts';
import { freePortBase } from '#test/harness/ports.ts';
import { eventually } from '#test/harness/wait.ts';
import { sectionOf } from '#test/support/manual.ts';
import { stockadeProgram } from '#test/support/programs.ts';

const readShipped = (path: string): string =>
  readFileSync(new URL(`../../../${path}`, import.meta.url), 'utf8');
const guide = sectionOf('docs/guides/deployment.md', 'Set up the cluster');
const serving = /"msg":"serving"/;

test(
  'the checklist leads to three voters with backups, logins and a URL',
  requires('curl'),
  async (t) => {
    const root = temporaryDirectory(t);
    const at = (...names: readonly string[]): string => join(root, ...names);
    for (const name of ['n1', 'n2', 'n3', 'n4', 'laptop', 'web', 'store'])
      mkdirSync(at(name), { mode: 0o700 });
    const base = await freePortBase(6);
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
    const nodes = new Map<string, RunningCommand>();
    const untilThreeVoters = (machine: string) =>
      eventually('there are three voters', async () => {
        return (await shell(machine, 'stockade nodes')).match(/^n\d +voter/gm)?.length === 3;
      });

    assert.doesNotMatch(blocks.join(), /echo|>>/);
    for (const _step of ['init', 'CA keys']) await shell('n1', nextBlock());
    const [run = '', admit = ''] = nextBlock().split('\n');
    const serve = async (machine: string): Promise<void> => {
      const node = start(machine, run);
      nodes.set(machine, node);
      await node.waitForOutput(serving);
    };
    await serve('n1');
    const admitting = start('n1', admit);
    for (const line of nextBlock().split('\n')) {
      const [placeholder = '', name = ''] = /STK1-(n\d)-\.\.\./.exec(line) ?? [];
      const [token] = await admitting.waitForOutput(new RegExp(`STK1-${name}-\\S+(?=\\n)`));
      nodes.set(name, start(name, line.replace(placeholder, token)));
    }
    assert.equal(await admitting.waitForExit(), 0, admitting.stderr);
    await untilThreeVoters('n1');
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

    for (const file of ['app.token', 'migrations.token', 'stockade/certs/client-ca.crt'])
      copyFileSync(at('n1', file), at('web', basename(file)));
    const connect = nextBlock();
    assert.deepEqual(blocks, []);
    assert.match(await shell('web', connect), /\[\[42\]\]/);
    /** The last block with another statement. */
    const sending = (sql: string): string =>
      connect
        .replace(/"(\S+)\/db\/query.*/, `--json '["${sql}"]' "$1/db/request"`)
        .replace('--fail', '');
    const create = sending('CREATE TABLE t(a)');
    assert.match(await shell('web', create), /change the schema/);
    assert.doesNotMatch(
      await shell('web', create.replace('app.token', 'migrations.token')),
      /error/,
    );
    assert.match(await shell('web', sending('INSERT INTO t VALUES (1)')), /"rows_affected":1/);

    await t.test('a new node replaces the leader behind HAProxy', requires('haproxy'), async () => {
      const serveBehindBalancer = async (machine: string): Promise<void> => {
        await nodes.get(machine)?.stop('SIGINT');
        const config = at(machine, 'stockade/node.yaml');
        writeFileSync(config, behindBalancer(readFileSync(config, 'utf8')));
        await serve(machine);
      };
      for (const machine of ['n1', 'n2', 'n3']) await serveBehindBalancer(machine);
      const shipped = readShipped('config/haproxy/haproxy.cfg');
      writeFileSync(
        at('haproxy.cfg'),
        localBalancerConfig(shipped, base, at('web', 'client-ca.crt')),
      );
      running.adopt(
        spawn('haproxy', ['-db', '-f', at('haproxy.cfg')], { stdio: 'ignore' }),
        (balancer) => killAndWait(balancer, 'SIGTERM'),
      );
      const balancer = `db.example.com:${balancerPortOf(base)}`;
      const viaBalancer = (script: string): Promise<string> =>
        shell(
          'web',
          script
            .replace(/DATABASE_URL=.*/, `DATABASE_URL=https://${balancer}`)
            .replace('curl', `curl --resolve ${balancer}:127.0.0.1`),
        ).catch(() => '');
      const untilLeading = (name: string) =>
        eventually(`${name} leads, and gets the balancer's clients`, async () => {
          await shell('n2', `stockade transfer ${name}`).catch(() => undefined);
          const served = await viaBalancer(
            connect.replace(/"\S+\/db\/query.*/, `-w '%{certs}' "$DATABASE_URL/readyz?leader"`),
          );
          const own = new X509Certificate(readFileSync(at(name, 'stockade/certs/https.crt')));
          return served.includes('ready: leader') && served.includes(own.toString());
        });
      await untilLeading('n1');

      // The CA keys are lost with n1, except for the copy that the checklist has made.
      await nodes.get('n1')?.stop('SIGKILL');
      await shell('n2', `tar -xzf ${at('n1', 'stockade-secrets.tar.gz')}`);
      const documented = (name: string, values: Record<string, string>): string =>
        ['stockade', ...documentedArgs(name, { NODE: 'stockade', ...values })].join(' ');
      const remove = documented('remove-name', { NAME: 'n1' });
      await eventually('n1 is removed', () => shell('n2', remove).catch(() => undefined));
      const again = start(
        'n2',
        `${documented('admit-again', { NAME: 'n4' })} --authority authority`,
      );
      const [token] = await again.waitForOutput(/STK1-n4-\S+(?=\n)/);
      const place = { TOKEN: token, DIRECTORY: 'stockade', HOST: '127.0.0.1' };
      const ports = `--http-port ${portOf('1')} --peer-port ${portOf('1') + 1}`;
      await shell('n4', `${documented('join-again', place)} ${ports} --no-start`);
      await serveBehindBalancer('n4');
      await untilThreeVoters('n2');

      await untilLeading('n4');
      assert.match(await viaBalancer(sending('INSERT INTO t VALUES (2)')), /"rows_affected":1/);
      assert.match(await viaBalancer(sending('SELECT sum(a) FROM t')), /\[\[3\]\]/);
    });
  },
);

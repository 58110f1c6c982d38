// What happens to a release. Each scenario begins and ends with three healthy voters.
import assert from 'node:assert/strict';
import { X509Certificate } from 'node:crypto';
import { paths } from '#cli/kubernetes/paths.ts';
import type { AdminMember, AdminStatus } from '#protocol/admin-rpc.ts';
import type { Application } from './application.ts';
import { commandsOf, type Operator, say, waitUntil } from './operator.ts';

export interface Scenario {
  /** Whether the guide allows requests to fail meanwhile. */
  readonly mayFail: boolean;
  readonly run: (operator: Operator, application: Application) => Promise<unknown>;
}

const voters = ['stockade-0', 'stockade-1', 'stockade-2'];
const nodePods = '-l app.kubernetes.io/name=stockade';

export const waitForHealth = (operator: Operator, voterCount = 3, replicaCount = 0) =>
  waitUntil(
    `${voterCount} voters and ${replicaCount} read replicas are ready, without an alarm`,
    async () => {
      await operator.read(`kubectl wait --for=condition=Ready pods ${nodePods} --timeout=0`);
      const json = await operator.read('kubectl exec stockade-0 -- stockade nodes --json');
      const roles = [
        ...Array(voterCount).fill('voter'),
        ...Array(replicaCount).fill('read-replica'),
      ];
      assert.deepEqual(
        (JSON.parse(json) as AdminMember[]).map(({ role, alarms }) => ({ role, alarms })),
        roles.map((role) => ({ role, alarms: [] })),
      );
    },
  );

const waitForLog = (operator: Operator, pod: string, pattern: RegExp) =>
  waitUntil(`${pod} logs ${pattern}`, async () =>
    assert.match(await operator.read(`kubectl logs ${pod}`), pattern),
  );

/** The grace period ends during preStop, so the nodes have no time to stop in order. */
const loseVolumes = (operator: Operator, pods: readonly string[]) =>
  operator.run(
    `kubectl delete --grace-period=1 ${pods.map((pod) => `pvc/data-${pod} pod/${pod}`).join(' ')}`,
  );

/** Changes when a container of the first three voters restarts. */
const containerIds = (operator: Operator) =>
  operator.read(`kubectl get pods ${voters.join(' ')} -o jsonpath='{..containerID}'`);

/** Another port than the guide's, which a node on this machine may have. */
const forwardedPort = 20_000 + (process.pid % 10_000);

const forwardPort = (operator: Operator, target = 'service/stockade') =>
  operator.start(
    commandsOf('forward').replace('service/stockade 4001', `${target} ${forwardedPort}:4001`),
  );

const get = (operator: Operator, path: string, token?: string) =>
  operator.read(
    `curl -sSfL --noproxy '*' --cacert ca.crt -H @- https://localhost:${forwardedPort}${path}`,
    token && `Authorization: Bearer ${token}`,
  );

const access = async (operator: Operator): Promise<void> => {
  assert.match(await operator.follow('query'), /42/);
  await operator.follow('check');
  await operator.follow('save-secrets');
  const token = await operator.secret('stockade-app', 'token');
  using _forward = forwardPort(operator);
  await waitUntil('the console is served', async () =>
    assert.match(await get(operator, '/'), /<html/),
  );
  await assert.rejects(get(operator, '/db/backup', token), /error: 403/);
  const keys = await operator.run(
    "kubectl exec stockade-1 -- grep -rl 'PRIVATE KEY' /etc/stockade /run /data /tmp | sort",
  );
  assert.deepEqual(keys.split('\n'), [
    '/data/node/data/key-history.json',
    '/run/stockade/certs/https.key',
    '/run/stockade/certs/peer.key',
  ]);
};

const users = async (operator: Operator): Promise<void> => {
  using _forward = forwardPort(operator);
  await operator.follow('add-user');
  const token = await operator.secret('stockade-reports', 'token');
  const query = '/db/query?q=SELECT+1';
  await waitUntil('the token works', () => get(operator, query, token));
  await operator.follow('revoke');
  await waitUntil('only its successor works', async () => {
    await assert.rejects(get(operator, query, token), /error: 401/);
    await get(operator, query, await operator.secret('stockade-reports', 'token'));
  });
  assert.doesNotMatch(await operator.read(`kubectl logs --tail=-1 ${nodePods}`), /users_differ/);
};

const renewal = async (operator: Operator): Promise<void> => {
  const before = await containerIds(operator);
  operator.environment['LIFETIME'] = '6m';
  await operator.follow('lifetime');
  const pem = await operator.secret('stockade-2-peer', 'tls.crt');
  const firstEndMs = new X509Certificate(pem).validToDate.getTime();
  await waitUntil('the first short-lived certificates have expired', async () =>
    assert.ok(Date.now() > firstEndMs, `until ${new Date(firstEndMs).toISOString()}`),
  );
  const token = await operator.secret('stockade-monitor', 'token');
  for (const pod of voters) {
    using _forward = forwardPort(operator, pod);
    await waitUntil(`${pod} uses later short-lived ones`, async () => {
      const metrics = await get(operator, '/metrics', token);
      assert.equal(metrics.match(/certificate="(peer|https)"\} \d{2,3}$/gm)?.length, 2);
    });
  }
  assert.doesNotMatch(
    await operator.read(`kubectl logs --tail=-1 ${nodePods}`),
    /certificate_expiring/,
  );
  assert.equal(await containerIds(operator), before);
  operator.environment['LIFETIME'] = '90d';
  await operator.follow('lifetime');
};

const resize = async (operator: Operator, application: Application): Promise<void> => {
  const before = await containerIds(operator);
  await operator.follow('grow');
  await waitForHealth(operator, 5);
  const [, upgradeAlone = ''] = commandsOf('shrink').split('\n');
  await assert.rejects(operator.run(upgradeAlone));
  await waitForLog(
    operator,
    '-l stockade/job=stockade-setup',
    /lose their pods: stockade-3, stockade-4/,
  );
  say(`  until now: ${await application.verify(false)}`);
  await operator.follow('shrink');
  assert.equal(await containerIds(operator), before);
};

const replica = async (operator: Operator): Promise<void> => {
  await operator.follow('add-replica');
  await waitForHealth(operator, 3, 1);
  await operator.follow('drop-replica');
};

const loseOne = async (operator: Operator): Promise<void> => {
  await loseVolumes(operator, ['stockade-0']);
  await waitForLog(operator, 'stockade-0', /still has a member stockade-0/);
  await operator.follow('replace');
};

const loseTwo = async (operator: Operator, application: Application): Promise<void> => {
  const lost = voters.slice(0, 2);
  await loseVolumes(operator, lost);
  for (const pod of lost) await waitForLog(operator, pod, /still has a member/);
  await application.allowLossOfLastWrites();
  say(await operator.follow('recover'));
};

/** Takes the volume of the pod that rebuilds the cluster, before another pod has its snapshot. */
const loseCreator = async (operator: Operator): Promise<void> => {
  // The job's process takes a while to start, whereas the file of a small snapshot is soon gone.
  const pauseAtSnapshot = `until grep -qs 'snapshot/[c]reate-main' /proc/[0-9]*/cmdline; do sleep 0.05; done
kill -STOP "$(cat ${paths.nodePid})"`;
  await waitUntil('stockade-0 is paused while it creates the first snapshot', () =>
    operator.read('kubectl exec -i stockade-0 -- sh 2> /dev/null', pauseAtSnapshot),
  );
  await loseVolumes(operator, ['stockade-0']);
  for (const pod of voters.slice(1))
    await waitForLog(operator, pod, /rebuild_failed.*empty data directories/);
};

const loseAll = async (operator: Operator, application: Application): Promise<void> => {
  await operator.follow('backups');
  await waitUntil('the store can be restored', () =>
    operator.read('kubectl exec stockade-0 -- stockade backups verify'),
  );
  await waitForHealth(operator);
  say(`  until now: ${await application.verify(false)}`);
  await operator.run(`${commandsOf('rebuild')} --grace-period=1`);
  await application.allowLossOfLastWrites();
  await loseCreator(operator);
  await operator.follow('rebuild');
  await waitForLog(operator, 'stockade-0', /rebuilding the cluster from its store/);
};

const reinstall = async (operator: Operator): Promise<void> => {
  const digest =
    "kubectl get secrets stockade-{authority,admin,app} -o jsonpath='{..data}' | cksum";
  const before = await operator.read(digest);
  await operator.follow('uninstall');
  await operator.install();
  assert.equal(await operator.read(digest), before);
};

const replaceCas = async (operator: Operator): Promise<void> => {
  const status = await operator.read('kubectl exec stockade-0 -- stockade status --json');
  operator.environment['CLUSTER'] = (JSON.parse(status) as AdminStatus).cluster;
  await operator.follow('replace-cas');
  for (const pod of voters) {
    await waitUntil(`${pod} has the new CA`, () =>
      operator.read(
        `kubectl exec ${pod} -- cat /run/stockade/certs/peer-ca.crt | cmp authority/peer-ca.crt`,
      ),
    );
  }
};

/** Needs the store of `lose-all`. It also undoes the application's writes, so it must run last. */
export const undoMistake = async (operator: Operator): Promise<void> => {
  const runSql = (sql: string) => operator.run(commandsOf('query').replace('SELECT 6 * 7', sql));
  await runSql('CREATE TABLE precious AS SELECT 1234 AS value');
  await runSql('DROP TABLE precious');
  await waitUntil('the archive has the mistake', async () => {
    const history = await operator.read(commandsOf('history'));
    const [, ID, INDEX] =
      /^cluster (\w+).*\n(\d+) .*precious/m.exec(history) ?? assert.fail(history);
    Object.assign(operator.environment, { ID, INDEX });
  });
  // The guide says to add this option after a rebuild.
  await operator.run(`${commandsOf('restore')} --cluster $ID`);
  assert.match(await runSql('SELECT value FROM precious'), /1234/);
};

export const scenarios: Readonly<Record<string, Scenario>> = {
  access: { mayFail: false, run: access },
  restart: { mayFail: false, run: (operator) => operator.follow('restart') },
  resize: { mayFail: true, run: resize },
  reinstall: { mayFail: true, run: reinstall },
  'lose-one': { mayFail: true, run: loseOne },
  'lose-all': { mayFail: true, run: loseAll },
  'lose-two': { mayFail: true, run: loseTwo },
  replica: { mayFail: false, run: replica },
  users: { mayFail: false, run: users },
  renewal: { mayFail: false, run: renewal },
  'replace-cas': { mayFail: true, run: replaceCas },
};

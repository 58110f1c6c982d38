// The soak test: seeded random faults in three nodes under load, each in its own network namespace,
// with short-lived certificates, change capture and an encrypted archive. It needs root:
//
//   npm run soak -- --minutes 60 --seed 1 [--fault REGEX]

import { execFileSync } from 'node:child_process';
import {
  cpSync,
  mkdirSync,
  mkdtempSync,
  openSync,
  readdirSync,
  readFileSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { parseArgs } from 'node:util';
import { generateIdentity, identityToRecipient } from 'age-encryption';
import { messageOf } from '#base/errors.ts';
import { formatTable } from '#base/text/table.ts';
import { FileFaults } from '#test/e2e/support/file-faults.ts';
import type { Cluster } from '#test/harness/cluster.ts';
import { asInProduction } from '#test/harness/command.ts';
import { emptyClusterAt } from '#test/harness/join.ts';
import { createEntriesSql, selectEntriesSql, Traffic } from '#test/orms/traffic.ts';
import { currentPrograms } from '../bundle.mjs';
import { AvailabilityProbe, pauseSecondsMax } from './availability.ts';
import { createFiller, fillCaches } from './caches.ts';
import { dealFaults, type Fault, type FaultContext, faults } from './faults.ts';
import {
  describeGrowth,
  describeLimits,
  findLeaks,
  observedMinutesMin,
  warmUpMinutes,
} from './growth.ts';
import { Load } from './load.ts';
import { Namespaces } from './network.ts';
import { formCluster, statusOf, waitUntil, within } from './nodes.ts';
import { ResourceSampler } from './resource-samples.ts';
import { seededRandom } from './seeded-random.ts';
import { slowFaults } from './slow-faults.ts';
import { newLogin, startTransfers } from './transfers.ts';
import { requireSameContent, waitUntilSettled } from './verify.ts';

const diskBytes = 900 * 1024 * 1024;
/** The progress required between two faults. */
const writesBetween = 5;
const sampleIntervalMs = 15_000;
/**
 * From then on no fault ends a process of the first node, so that a leak can show. The node itself
 * ends its writer if it loses leadership during a slow write, as on an overloaded machine.
 */
const sparedFromMinute = 4;
const flatMinutesMin = sparedFromMinute + warmUpMinutes + observedMinutesMin + 1;
/** Further findings would most likely be repetitions. */
const findingsMax = 20;

const { values } = parseArgs({
  options: {
    minutes: { type: 'string', default: '60' },
    seed: { type: 'string', default: '1' },
    clients: { type: 'string', default: '2' },
    fault: { type: 'string', default: '' },
    keep: { type: 'boolean', default: false },
  },
});
const minutes = Number(values.minutes);
const randomInteger = seededRandom(Number(values.seed));
const network = new Namespaces(4);
const directory = mkdtempSync(join(tmpdir(), 'stockade-soak-'));
const archive = join(directory, 'archive');
const storeFile = join(directory, 'store.json');
const disk = join(directory, 'disk');
const fileFaults: FileFaults[] = [];
const filesOf = (index: number): FileFaults => {
  fileFaults[index] ??= new FileFaults(directory);
  return fileFaults[index];
};

/** Everything that is retained reaches its limit within minutes. */
const settings = {
  'ca.lifetime': '3m',
  'backup.auto.store': storeFile,
  'backup.auto.interval': '1m',
  'backup.auto.keepFor': '3m',
  'raft.segmentBytes': 1024 * 1024,
  'raft.trailingEntries': 500,
  'cdc.enabled': true,
  'cdc.retentionBytes': 16 * 1024 * 1024,
  'audit.fileBytes': 65_536,
};

const startMs = performance.now();
const findings: string[] = [];
/** For each fault, the seconds without a write, and those until the cluster was healthy again. */
const results: { name: string; pauseSeconds: number; recoverySeconds: number }[] = [];

const secondsSince = (ms: number): number => Math.round((performance.now() - ms) / 100) / 10;

const log = (line: string): void => {
  process.stdout.write(`${secondsSince(startMs).toFixed(1).padStart(7)} s  ${line}\n`);
};

const reportFinding = (message: string): void => {
  findings.push(message);
  log(`FINDING: ${message}`);
};

const prepareStorage = async (): Promise<void> => {
  for (const path of [archive, disk]) mkdirSync(path, { mode: 0o700 });
  execFileSync('/bin/mount', ['-t', 'tmpfs', '-o', `size=${diskBytes},mode=0700`, 'none', disk]);
  const identity = await generateIdentity();
  const identityFile = join(directory, 'archive.key');
  const recipients = [await identityToRecipient(identity)];
  const store = { type: 'directory', path: archive, recipients, identityFile };
  writeFileSync(identityFile, identity, { mode: 0o600 });
  writeFileSync(storeFile, JSON.stringify(store), { mode: 0o600 });
};

/** Whether all nodes are ready and reach each other. */
const isHealthy = async (cluster: Cluster): Promise<boolean> => {
  for (const index of cluster.indexes) {
    if (cluster.node(index).pid === 0) {
      reportFinding(`n${index + 1} exited unexpectedly`);
      if (findings.length > findingsMax) throw new Error('too many findings');
      cluster.node(index).start();
    }
    if (!(await cluster.isReady(index, within(3000)))) return false;
  }
  const response = await cluster.request(0, '/nodes', within(5000)).catch(() => undefined);
  const text = response?.text ?? '';
  return response?.status === 200 && !text.includes('"reachable":false') && text.includes('n3');
};

const injectFault = async (
  { name, run, breaksQuorum }: Fault,
  context: FaultContext,
  probe: AvailabilityProbe,
  waitForWrites: () => Promise<unknown>,
) => {
  const detail = await run(context).catch((error: unknown) => {
    reportFinding(`${name}: ${messageOf(error)}`);
    return 'failed';
  });
  const restoredMs = performance.now();
  await waitUntil(`the cluster is healthy after "${name}" (${detail})`, () =>
    isHealthy(context.cluster),
  );
  await waitForWrites();
  const recoverySeconds = secondsSince(restoredMs);
  const pauseSeconds = probe.takeLongestPauseSeconds();
  results.push({ name, pauseSeconds, recoverySeconds });
  log(`${name}: ${detail}; no write for ${pauseSeconds} s, healthy after ${recoverySeconds} s`);
  if (pauseSeconds > pauseSecondsMax && !breaksQuorum)
    reportFinding(`${name}: no write for ${pauseSeconds} s, although a quorum was healthy`);
};

const describeResults = (): string =>
  formatTable([
    ['FAULT', 'TIMES', 'LONGEST PAUSE, S', 'LONGEST RECOVERY, S'],
    ...[...Map.groupBy(results, ({ name }) => name)].map(([name, all]) => [
      name,
      String(all.length),
      String(Math.max(...all.map(({ pauseSeconds }) => pauseSeconds))),
      String(Math.max(...all.map(({ recoverySeconds }) => recoverySeconds))),
    ]),
  ]);

const soak = async (cluster: Cluster): Promise<void> => {
  await prepareStorage();
  await formCluster(cluster);
  log('three nodes are ready; the third is on a small disk');
  await createFiller(cluster);
  await using cleanUp = new AsyncDisposableStack();
  const load = await Load.start(cluster, Number(values.clients), reportFinding);
  cleanUp.defer(() => load.stop());
  const transfers = await startTransfers(cluster);
  cleanUp.defer(transfers.stop);
  await transfers.waitForCommits();
  await cluster.request(0, '/db/execute', {
    ...within(),
    body: JSON.stringify([createEntriesSql]),
  });
  const traffic = new Traffic({ ...(await newLogin(cluster)), orms: ['drizzle'], pauseMs: 1000 });
  cleanUp.defer(() => traffic.stop());

  const sampler = new ResourceSampler(cluster, archive);
  const certificates = new Set<string>();
  const sampling = setInterval(() => {
    certificates.add(readFileSync(join(cluster.node(0).directory, 'certs', 'peer.crt'), 'utf8'));
    void sampler.poll();
    // Only the whole series tells a leak from a late warm-up.
    writeFileSync(join(directory, 'samples.json'), JSON.stringify(sampler.series));
  }, sampleIntervalMs);
  cleanUp.use(sampling);
  const loadStartMs = performance.now();
  const minute = (): number => secondsSince(loadStartMs) / 60;
  const probe = cleanUp.use(new AvailabilityProbe(cluster));
  const kinds = [...faults, ...slowFaults].filter(({ name }) =>
    new RegExp(values.fault).test(name),
  );
  for (const fault of dealFaults(kinds, randomInteger)) {
    if (minute() >= minutes) break;
    await fillCaches(cluster);
    await pause(2000 + randomInteger(10_000));
    const sparesFirst = minute() > sparedFromMinute;
    const context = {
      cluster,
      network,
      randomInteger,
      disk,
      archive,
      storeFile,
      filesOf,
      sparesFirst,
    };
    await injectFault(fault, context, probe, () =>
      Promise.all([
        load.waitForWrites(writesBetween),
        transfers.waitForCommits(),
        waitUntil('the client with failover is served', traffic.progress()),
      ]),
    );
  }
  await cleanUp.disposeAsync();

  process.stdout.write(
    `\n${describeResults()}\n` +
      `${describeGrowth(sampler.judged)}\n${load.describe()}transfers: ${transfers.describe()}\n` +
      `with failover: ${traffic.describe()}\n` +
      `n1 had ${certificates.size} peer certificates\n\n`,
  );
  if (minutes >= flatMinutesMin) for (const leak of findLeaks(sampler.judged)) reportFinding(leak);

  await waitUntilSettled(cluster);
  for (const index of cluster.indexes) {
    const alarms = (await statusOf(cluster, index)).alarms.map(({ message }) => message);
    for (const fault of [
      ...alarms,
      ...(await load.verify(index)),
      ...(await transfers.verify(index)),
      ...traffic.faultsIn(await cluster.query(index, selectEntriesSql, 'none')),
    ])
      reportFinding(`n${index + 1}: ${fault}`);
  }
  await cluster.stop();
  const hash = await requireSameContent(cluster, storeFile);
  log(`every node and a restore from the archive have the content hash ${hash}`);
};

const program = join(await currentPrograms(), 'src/cli/main.js');
const cluster = emptyClusterAt({
  directory,
  portBase: 4001,
  nodeCount: 3,
  keepsAlive: true,
  nodeOptionsOf: (index) => ({
    ...(index === 2 && { directory: join(disk, 'n3') }),
    host: network.hostOf(index),
    launch: { ...asInProduction, program, wrapper: network.wrapperOf(index) },
    settings: Object.entries(settings).map(([name, value]) => `--${name}=${value}`),
    runLaunch: {
      wrapper: filesOf(index).wrapper,
      output: openSync(join(directory, `n${index + 1}.log`), 'a'),
    },
  }),
});
log(`directory ${directory}, seed ${values.seed}`);
if (minutes < flatMinutesMin) log(`growth is checked only from ${flatMinutesMin} minutes on`);
else process.stdout.write(describeLimits(minutes));
await soak(cluster).catch((error: unknown) => reportFinding(messageOf(error)));
await cluster.stop();
// No fault deletes a file. A restart clears this alarm, so only the logs would still show it.
for (const name of readdirSync(directory).filter((one) => one.endsWith('.log'))) {
  const line = /^.*"alarm":"files_missing".*$/m.exec(readFileSync(join(directory, name), 'utf8'));
  if (line !== null) reportFinding(`${name}: ${line[0]}`);
}
const keep = values.keep || findings.length > 0;
if (keep) cpSync(disk, `${disk}-copy`, { recursive: true, filter: (to) => !to.endsWith('.sock') });
execFileSync('/bin/umount', ['-l', disk]);
if (!keep) rmSync(directory, { recursive: true, force: true });
log(`${findings.length} findings${keep ? `; the logs and data are in ${directory}` : ''}`);
if (findings.length > 0) process.exitCode = 1;

// Faults while a cluster is created from a backup. A node is stopped just before one of its syncs,
// and is then killed or loses power. The full size does both at every step, on either side.
import assert from 'node:assert/strict';
import { rmSync } from 'node:fs';
import { join, relative } from 'node:path';
import { type TestContext, test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { ArchivedDatabase, oneTable } from '#test/backup/support.ts';
import { requires, requiresCommit, requiresThat } from '#test/e2e/infrastructure/programs.ts';
import { FileFaults } from '#test/e2e/support/file-faults.ts';
import { programOfCommit, releaseWithoutFirstSnapshot } from '#test/e2e/support/old-release.ts';
import { processTreeOf, sendSignal } from '#test/e2e/support/process-tree.ts';
import { canMountVolatileDisk, VolatileDisk } from '#test/e2e/support/volatile-disk.ts';
import { bootstrapOptions, prepareBootstrap } from '#test/harness/bootstrap.ts';
import { steadyElectionMs } from '#test/harness/cluster.ts';
import type { RunningCommand } from '#test/harness/command.ts';
import { serving } from '#test/harness/node.ts';
import { eventually } from '#test/harness/wait.ts';
import { isFullSize } from '#test/support/full-size.ts';

type Source = 'rebuild' | 'restore.auto';
type Fault = 'kill' | 'power cut';
/** A name, and the path within the data directory that is synced. */
type Step = readonly [name: string, path: RegExp];

const creatorSteps: readonly Step[] = [
  ['the fetched file', /^backups\/\w+\.sqlite$/],
  ['its generation', /^loading\/i1t1$/],
  ['the name of the generation', /^db$/],
  ['the new log', /^raft\//],
  ['the note that a log exists', /identity/],
  ['the configuration', /^raft\/.*configuration/],
  ['the data format', /identity/],
  ['the commit point', /^raft\/.*\.log$/],
  ['the current generation', /^db\/.*CURRENT/],
  ['the snapshot for the others', /^snapshots\//],
  ['an entry after it', /^raft\/.*\.log$/],
];

const followerSteps: readonly Step[] = [
  ['the received file', /^incoming\/i\d+t\d+\/state/],
  ['the name of the generation', /^db$/],
  ['the configuration', /^raft\/.*configuration/],
  ['the data format', /identity/],
  ['the record of the snapshot', /^raft\/.*\.log$/],
  ['the current generation', /^db\/.*CURRENT/],
];

const birdsPath = '/db/query?level=none&q=SELECT+group_concat(name)+FROM+birds+WHERE+rowid<3';
const allBirds = /\[\["kite,wren"\]\]/;

/** Empty nodes, and a store with one row in its backup and one in its archive. */
const prepare = async (t: TestContext, source: Source, count = 3) => {
  const nodes = await prepareBootstrap(count);
  const disks: VolatileDisk[] = [];
  const all = Array.from({ length: count }, (_, at) => at);
  const faults = all.map(() => new FileFaults(nodes.directory));
  const faulty = new Set<number>();
  const running: RunningCommand[] = [];
  const kill = async (at: number): Promise<void> => {
    const node = running[at];
    if (node === undefined || node.code !== undefined) return;
    for (const pid of processTreeOf(node.pid)) sendSignal(pid, 'SIGKILL');
    await node.waitForExit();
    faults[at]?.heal();
    faulty.delete(at);
  };
  t.after(async () => {
    await Promise.all(all.map(kill));
    for (const disk of disks) disk.unmount();
    await nodes.remove();
  });
  const lost = new ArchivedDatabase(t, oneTable);
  lost.write(["CREATE TABLE birds AS SELECT 'kite' AS name"]);
  await lost.archive();
  await lost.backUp();
  lost.write(["INSERT INTO birds VALUES('wren')"]);
  await lost.archive();
  const rebuild = ['--backup.auto.interval=1h', '--backup.auto.rebuild=true'];
  // An election would add syncs, which would be taken for the steps.
  const settings = [
    ...bootstrapOptions(nodes),
    `--raft.electionMs=${steadyElectionMs}`,
    ...(source === 'rebuild'
      ? [`--backup.auto.store=${lost.storeFile}`, ...rebuild]
      : [`--restore.auto.store=${lost.storeFile}`]),
  ];
  const faultsOf = (at: number): FileFaults => faults[at] ?? assert.fail();
  const start = (at: number, program?: string): RunningCommand => {
    // The wrapper slows down every file call.
    const wrapper = faulty.has(at) ? faultsOf(at).wrapper : [];
    const node = nodes.node(at).startWith({ wrapper, program }, ...settings);
    running[at] = node;
    return node;
  };
  const hang = (at: number, path: string, kind: 'sync' | 'read' = 'sync') => {
    faulty.add(at);
    return faultsOf(at).hang({ path: join(nodes.node(at).data, path), kinds: [kind] });
  };
  const mountDisk = (at: number): VolatileDisk => {
    const disk = new VolatileDisk(nodes.node(at).data);
    disks.push(disk);
    return disk;
  };
  return { nodes, all, running, start, kill, hang, mountDisk };
};

type Site = Awaited<ReturnType<typeof prepare>>;

/** Starts a node, stops it at the last of `steps`, and restarts it after the fault. */
const interrupt = async (site: Site, at: number, steps: readonly Step[], fault: Fault) => {
  const disk = fault === 'power cut' ? site.mountDisk(at) : undefined;
  const holds = [site.hang(at, '')];
  const node = site.start(at);
  const hasReachedStep = (): boolean => {
    const paths = holds.flatMap((hold) => hold.matches()).map(({ path }) => path);
    const count = paths.reduce(
      (done, path) =>
        done + Number(steps[done]?.[1].test(relative(site.nodes.node(at).data, path)) ?? 0),
      0,
    );
    return count === steps.length;
  };
  for (;;) {
    const hold = holds.at(-1) ?? assert.fail();
    await eventually(`n${at + 1} syncs ${steps.at(-1)?.[0]}`, async () => {
      assert.equal(node.code, undefined, node.stderr);
      return hold.matches().length > 0;
    });
    if (hasReachedStep()) break;
    holds.push(site.hang(at, ''));
    hold.heal();
  }
  await site.kill(at);
  disk?.cutPower();
  site.start(at);
};

/** Reads from a node until it has the data. Before that, it may only refuse or be down. */
const readUntilServed = async ({ nodes }: Site, at: number, { signal }: TestContext) => {
  for (;;) {
    const text = await nodes.responseText(at, birdsPath).catch(() => '"not_ready"');
    if (allBirds.test(text)) return;
    assert.match(text, /"not_ready"/);
    await sleep(250, undefined, { signal });
  }
};

/** These nodes become ready without an operator, take a write, and have the same data. */
const assertFinishes = async ({ nodes, running }: Site, some: readonly number[]) => {
  for (const at of some) {
    await running[at]?.waitForOutput(serving);
    assert.match(await nodes.responseText(at, birdsPath), allBirds);
  }
  const write = JSON.stringify(["REPLACE INTO birds(rowid, name) VALUES(3, 'owl')"]);
  assert.doesNotMatch(await nodes.responseText(some[0] ?? 0, '/db/execute', write), /"error"/);
  for (const at of some) {
    await eventually('the write is applied', async () =>
      /\[\[3\]\]/.test(
        await nodes.responseText(at, '/db/query?level=none&q=SELECT+count(*)+FROM+birds'),
      ),
    );
  }
};

const everyCase = creatorSteps.flatMap((_, step) => [
  { step, source: 'rebuild', faults: ['kill', 'power cut'] } as const,
  { step, source: 'restore.auto', faults: ['power cut', 'kill'] } as const,
]);
/** A log that exists but is empty, and a commit point that has not reached the disk. */
const cases = isFullSize
  ? everyCase
  : everyCase.filter(({ step, source }) => step === (source === 'rebuild' ? 5 : 7));
const needsDisks = requiresThat(canMountVolatileDisk(), 'it needs root, ext4 and loop devices');

for (const { step, source, faults } of cases) {
  const ofCreator = creatorSteps.slice(0, step + 1);
  const ofFollower = followerSteps.slice(0, 1 + ((step + 3) % followerSteps.length));
  const name = `${source} finishes after a ${faults[0]} of the creator at ${ofCreator.at(-1)?.[0]}, and a ${faults[1]} of a follower at ${ofFollower.at(-1)?.[0]}`;
  test(name, needsDisks, async (t) => {
    const site = await prepare(t, source);
    site.start(2);
    await Promise.all([
      interrupt(site, 0, ofCreator, faults[0]),
      interrupt(site, 1, ofFollower, faults[1]),
      ...site.all.map((at) => readUntilServed(site, at, t)),
    ]);
    await assertFinishes(site, site.all);
  });
}

test(
  'a creator is lost before a follower has the data, and then after',
  requires('cc'),
  async (t) => {
    const site = await prepare(t, 'restore.auto');
    const { nodes, all, running } = site;

    await t.test('before: the others serve nothing, and say what to do', async () => {
      const snapshot = site.hang(0, 'snapshots');
      for (const at of all) site.start(at);
      await eventually('a snapshot is created', async () => snapshot.matches().length > 0);
      const statusOf = (at: number, path: string, body?: string) =>
        eventually('the node responds', () =>
          nodes.request(at, path, body === undefined ? {} : { body }).catch(() => undefined),
        );
      const responses = await Promise.all([
        statusOf(0, '/db/execute', '["DELETE FROM birds"]'),
        statusOf(0, '/readyz'),
        ...['/readyz', birdsPath, '/db/backup?noleader'].map((path) => statusOf(1, path)),
      ]);
      for (const { status, text } of responses) assert.equal(status, 503, text);
      await site.kill(0);
      for (const node of running.slice(1))
        await node.waitForOutput(/"alarm":"rebuild_failed".*empty data directories/);
    });

    await t.test('after: the next leader has the data, and sends it on', async () => {
      await Promise.all(all.map(site.kill));
      for (const at of all) rmSync(nodes.node(at).data, { recursive: true, maxRetries: 50 });
      site.hang(2, 'incoming');
      for (const at of all) site.start(at);
      await running[1]?.waitForOutput(/snapshot installed/);
      await site.kill(0);
      // Otherwise it could finish the transfer of the creator.
      await site.kill(2);
      site.start(2);
      await readUntilServed(site, 2, t);
      await assertFinishes(site, [1, 2]);
      assert.match(running[2]?.stderr ?? '', /"from":"n2".*receiving a snapshot/);
    });
  },
);

const needsRelease15 = requiresCommit(releaseWithoutFirstSnapshot);

/** Leaves a node whose cluster exists, and whose backup has not reached the log. */
const interruptRelease15 = async (site: Site): Promise<void> => {
  const newLog = site.hang(0, 'raft');
  site.start(0, programOfCommit(releaseWithoutFirstSnapshot));
  await eventually('the backup is fetched', async () => newLog.matches().length > 0);
  const load = site.hang(0, 'backups', 'read');
  newLog.heal();
  await eventually('the load begins', async () => load.matches().length > 0);
  await site.kill(0);
};

test("a leader does not serve 1.5's unfinished rebuild", needsRelease15, async (t) => {
  const site = await prepare(t, 'rebuild', 1);
  await interruptRelease15(site);
  const node = site.start(0);
  await node.waitForOutput(/"alarm":"rebuild_failed".*an earlier release/);
  assert.doesNotMatch(node.stderr, serving);
});

test("a node does not start with 1.5's unfinished restore", needsRelease15, async (t) => {
  const site = await prepare(t, 'restore.auto', 1);
  await interruptRelease15(site);
  const node = site.start(0);
  assert.equal(await node.waitForExit(), 78);
  assert.match(node.stderr, /an earlier release has not finished restore.auto/);
});

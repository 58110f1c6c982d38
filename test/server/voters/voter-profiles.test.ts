// Voters that compare their settings and watch the renewing node. They have real files and calls,
// a clock that the test advances, and direct delivery in place of the network.

import assert from 'node:assert/strict';
import { mkdirSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { blockingFiles } from '#base/configured-files/file-group.ts';
import { nodeNameFrom } from '#base/identity/names.ts';
import { systemEffects } from '#base/io/effects.ts';
import { PeerCalls } from '#cluster/peers/peer-calls.ts';
import { settingsOfNewCluster } from '#db/storage/cluster-settings.ts';
import { VoterProfiles } from '#server/voters/voter-profiles.ts';
import { configWith } from '#test/config/support.ts';
import { temporaryDirectory } from '#test/db/support.ts';
import { createTasks } from '#test/replication/tasks.ts';

type Flags = Readonly<Record<string, string>>;
type Voter = ReturnType<typeof createTasks> & { calls: PeerCalls; profiles?: VoterProfiles };

class Voters {
  leader = 'n2';
  /** Every request and reply. */
  readonly traffic: string[] = [];
  readonly root: string;
  readonly #members: { all: { name: string; storeId: string }[] } = { all: [] };
  readonly #running = new Map<string, Voter>();
  readonly #time = { nowMs: 0 };
  #stores = 0;

  constructor(t: TestContext) {
    this.root = temporaryDirectory(t);
  }

  /** Starts or restarts a voter. One that is not a member joins with an empty directory. */
  start(name: string, flags: Flags | 'silent' = {}): void {
    const store = this.#members.all.find((one) => one.name === name)?.storeId ?? this.#admit(name);
    const voter: Voter = { ...createTasks(this.#time), calls: this.#callsOf(name) };
    if (flags !== 'silent') {
      const clock = { ...systemEffects.clock, monotonicMs: () => this.#time.nowMs };
      voter.profiles = new VoterProfiles({
        ...voter,
        config: configWith({ 'node.name': name, 'node.data': join(this.root, store), ...flags }),
        settings: () => settingsOfNewCluster({ replicaWrites: true }),
        identity: { cluster: 'cluster', store },
        members: this.#members,
        isLeader: () => this.leader === name,
        transport: { isUp: (peer) => this.#running.has(peer) },
        storeFile: blockingFiles,
        authority: blockingFiles,
        effects: { ...systemEffects, clock },
      });
    }
    this.#running.set(name, voter);
    for (const other of this.#running.values()) other.profiles?.linkChanged(name);
  }

  stop(name: string): void {
    this.#running.delete(name);
    for (const other of this.#running.values()) other.profiles?.linkChanged(name);
  }

  remove(name: string): void {
    this.#members.all = this.#members.all.filter((one) => one.name !== name);
    this.stop(name);
  }

  /** Lets time pass, and returns the alarms of all voters, one in each line. */
  async after(minutes: number): Promise<string> {
    for (let step = 0; step < 4 * minutes; step++) {
      this.#time.nowMs += 15_000;
      for (const voter of this.#running.values()) await voter.tick(0);
    }
    return [...this.#running]
      .flatMap(([node, { alarms }]) =>
        alarms.active.map((one) => `${node} ${one.name}: ${one.message}`),
      )
      .join('\n');
  }

  /** The settings of a voter that renews. */
  withAuthority(): Flags {
    const directory = join(this.root, 'authority');
    mkdirSync(directory, { recursive: true });
    writeFileSync(join(directory, 'authority.json'), '');
    return { 'ca.directory': directory };
  }

  /** Writes a store file, and returns the settings of a voter that uses it. */
  withStore(name: string, keys: object, interval = '1h'): Flags {
    const path = join(this.root, `${name}.json`);
    const store = { type: 's3', endpoint: `https://${name}.example`, bucket: 'backups', ...keys };
    writeFileSync(path, JSON.stringify(store), { mode: 0o600 });
    return { 'backup.auto.store': path, 'backup.auto.interval': interval };
  }

  #admit(name: string): string {
    const storeId = `store-${this.#stores++}`;
    mkdirSync(join(this.root, storeId));
    this.#members.all.push({ name, storeId });
    return storeId;
  }

  #callsOf(from: string): PeerCalls {
    const deliver = async (to: string, method: number, request: Buffer): Promise<Buffer> => {
      const voter = this.#running.get(to);
      const isSilent = voter !== undefined && voter.profiles === undefined;
      if (isSilent) return Buffer.of();
      const reply = await voter?.calls.dispatch(nodeNameFrom(from), method, request);
      assert.ok(reply instanceof Buffer, `${to} got a call that it does not know`);
      this.traffic.push(request.toString(), reply.toString());
      return reply;
    };
    return new PeerCalls({
      call: (to, method, request, _timeoutMs, respond) => {
        void deliver(to, method, Buffer.from(request)).then((payload) =>
          respond({ kind: 'reply', payload }),
        );
      },
    });
  }
}

/** n1 renews, and n2 leads. */
const startThree = async (t: TestContext): Promise<Voters> => {
  const voters = new Voters(t);
  voters.start('n1', voters.withAuthority());
  voters.start('n2');
  voters.start('n3');
  assert.equal(await voters.after(1), '');
  return voters;
};

const quota = { 'db.quotaBytes': '1000' };

test('a difference raises one alarm after 15 minutes, despite a restart and a new leader', async (t) => {
  const voters = await startThree(t);
  voters.start('n3', quota);
  assert.equal(await voters.after(10), '');
  voters.stop('n3');
  await voters.after(1);
  voters.start('n3', quota);
  voters.leader = 'n1';
  assert.equal(await voters.after(3), '');
  const alarm = /^n1 settings_differ: .*: db.quotaBytes is 0 on n1 and n2, but 1000 on n3\. .*$/;
  assert.match(await voters.after(3), alarm);
  voters.start('n3');
  assert.equal(await voters.after(0.5), '');
});

test('rolling changes raise no alarm, even one after another or with a voter down', async (t) => {
  const voters = await startThree(t);
  for (const flags of [quota, { ...quota, 'cluster.replicaWrites': 'false' }]) {
    for (const name of ['n1', 'n3', 'n2']) {
      voters.start(name, flags);
      assert.equal(await voters.after(6), '');
    }
  }
  voters.stop('n3');
  voters.start('n1');
  voters.start('n2');
  assert.equal(await voters.after(20), '');
});

test('credentials, paths, machines and spellings are not compared, and idle voters are silent', async (t) => {
  const voters = new Voters(t);
  const flagsOf = (name: string, interval: string, memoryBytes: number): Flags => ({
    ...voters.withStore(
      name,
      { accessKeyId: 'canary', secretAccessKey: `canary${name}` },
      interval,
    ),
    'node.memoryBytes': String(memoryBytes),
    'cdc.enabled': 'true',
    'cdc.endpoint': `https://canary.example/canary?token=canary${name}`,
    'cdc.bearerFile': `/canary/${name}`,
  });
  voters.start('n1', flagsOf('n1', '1h', 2 ** 29));
  voters.start('n2', { ...flagsOf('n2', '60m', 2 ** 33), 'db.quotaBytes': '0' });
  await voters.after(1);
  const messages = voters.traffic.length;
  assert.equal(await voters.after(70), '');
  assert.equal(voters.traffic.length, messages);

  voters.start('n3', {
    ...flagsOf('n3', '1h', 2 ** 30),
    'cdc.endpoint': 'https://canary.example/other',
  });
  // A store file changes without a restart.
  voters.withStore('n1', { prefix: 'new' });
  const alarm = await voters.after(18);
  assert.match(alarm, /cdc.endpoint is digest \w+ on n1 and n2, but digest \w+ on n3/);
  assert.match(alarm, /"prefix" in backup.auto.store is new\/ on n1, but not set on n2 and n3/);
  assert.doesNotMatch(voters.traffic.join(), /canary/);
});

test('the alarm for a removed renewer outlasts restarts and the replacement of all voters', async (t) => {
  const voters = await startThree(t);
  const alarm = /^n2 renewer_missing: no voter renews certificates since n1 was removed.*$/;
  voters.remove('n1');
  assert.match(await voters.after(0.25), alarm);
  voters.start('n2');
  voters.start('n3');
  for (const name of ['n1', 'n2', 'n3']) {
    voters.remove(name);
    // The setting without the keys is not enough.
    voters.start(name, { 'ca.directory': join(voters.root, 'missing') });
    assert.match(await voters.after(1), alarm);
  }
  voters.start('n3', voters.withAuthority());
  assert.equal(await voters.after(1), '');
  voters.remove('n3');
  assert.match(await voters.after(1), /since n3 was removed/);
});

test('a renewer that is down raises the alarm after an hour', async (t) => {
  const voters = await startThree(t);
  voters.stop('n1');
  assert.equal(await voters.after(59), '');
  assert.match(await voters.after(3), /^n2 renewer_missing: n1 .* unreachable for over an hour.*$/);
  voters.start('n1', voters.withAuthority());
  assert.equal(await voters.after(1), '');
});

test('keys that were taken offline raise no alarm, even if a voter missed that', async (t) => {
  const voters = await startThree(t);
  voters.stop('n2');
  rmSync(join(voters.root, 'authority'), { recursive: true });
  await voters.after(2);
  voters.remove('n1');
  voters.start('n2');
  assert.equal(await voters.after(1), '');
});

test('a voter that has sent no profile may be renewing, and ca.manual ends the alarm for good', async (t) => {
  const voters = await startThree(t);
  voters.start('n3', 'silent');
  voters.remove('n1');
  assert.equal(await voters.after(1), '');
  voters.start('n3');
  assert.match(await voters.after(1), /renewer_missing/);
  voters.start('n3', { 'ca.manual': 'true' });
  assert.equal(await voters.after(1), '');
  voters.remove('n3');
  assert.equal(await voters.after(1), '');
});

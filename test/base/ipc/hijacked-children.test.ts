// What a hijacked child can leave behind, or make its parent write, besides replies to requests.
import assert from 'node:assert/strict';
import { execFileSync, spawnSync } from 'node:child_process';
import {
  closeSync,
  existsSync,
  mkdirSync,
  openSync,
  readdirSync,
  readlinkSync,
  renameSync,
  writeFileSync,
} from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { pino } from 'pino';
import { useConfinement } from '#base/confinement/support.ts';
import { messageOf } from '#base/errors.ts';
import { systemCall } from '#base/io/system-call.ts';
import type { Channel } from '#base/ipc/channel.ts';
import { reportChildOutput } from '#base/ipc/child-output.ts';
import { Alarms } from '#base/telemetry/alarms.ts';
import { Webhook, type WebhookOptions } from '#cluster/cdc/webhook.ts';
import { ReceiveProcess } from '#cluster/snapshot/snapshot-receiver.ts';
import { WriterSupervisor } from '#db/workers/writer/writer-supervisor.ts';
import { IdleStreams } from '#replication/transactions/idle-streams.ts';
import type { AuditEvent } from '#security/audit/audit-event.ts';
import { apiServerChecks } from '#server/api/api-checks.ts';
import { createNodeService, type NodeServiceParts } from '#server/api/node-service.ts';
import { configWith } from '#test/config/support.ts';
import { bytesOf, cluster, filledWriter, snapshotOf } from '#test/db/snapshot/support.ts';
import { captureSettings, execute, temporaryDirectory, writerIn } from '#test/db/support.ts';
import { eventually } from '#test/harness/wait.ts';
import { createTasks } from '#test/replication/tasks.ts';
import { hijack } from './hijack.ts';

useConfinement(true);

const huge = 'x'.repeat(1_000_000);
const silent = pino({ level: 'silent' });

/** Nests directories in `path` until the innermost has no usable name. */
const nestDeeply = (path: string): void => {
  mkdirSync(path, { recursive: true });
  for (let level = 0; level < 20; level++) {
    mkdirSync(`${path}.outer`);
    renameSync(path, join(`${path}.outer`, 'd'.repeat(250)));
    renameSync(`${path}.outer`, path);
  }
};

test('a confined writer', async (t) => {
  const directory = temporaryDirectory(t);
  const secret = join(directory, 'inherited');
  const opened = openSync(secret, 'w');
  // F_DUPFD: the copy stays open in children, as after `exec 200>>file` in a wrapper.
  const inherited = systemCall('fcntl', opened, 0, 200);
  const output: string[] = [];
  reportChildOutput(({ text }) => output.push(text));
  const lines: string[] = [];
  const log = pino({}, { write: (line) => lines.push(line) });
  const forge = hijack(t, 'stockade-writer');
  const { supervisor } = await WriterSupervisor.open({ directory, cluster, changeBytes: 0 }, log);
  t.after(() => supervisor.stop(0));
  for (const descriptor of [opened, inherited]) closeSync(descriptor);
  const current = () => eventually('a writer runs', async () => supervisor.current);

  await t.test('IPC-10 has no descriptor that the node has inherited', () => {
    const descriptors = `/proc/${supervisor.pid}/fd`;
    const files = readdirSync(descriptors).map((name) => readlinkSync(join(descriptors, name)));
    assert.ok(!files.includes(secret));
  });

  await t.test('IPC-09 cannot have the node delete the diverged database', async () => {
    const kept = join(directory, 'diverged', 'kept');
    for (const path of ['diverged', 'db/x1']) mkdirSync(join(directory, path));
    for (const path of [kept, join(directory, 'db/x1/quarantine.json')]) writeFileSync(path, '{}');
    await supervisor.removeLeftovers(false);
    assert.deepEqual([existsSync(kept), existsSync(join(directory, 'db/x1'))], [true, false]);
  });

  await t.test(
    'IPC-09 warns of leftovers that it cannot remove, and removes the others',
    async (step) => {
      const stuck = ['backups/deep', 'db/deep', 'incoming/name'].map((path) =>
        join(directory, path),
      );
      step.after(() => execFileSync('rm', ['-rf', ...stuck]));
      for (const path of stuck.slice(0, 2)) nestDeeply(path);
      mkdirSync(Buffer.from(`${stuck[2]}/\xff`, 'latin1'), { recursive: true });
      const other = join(directory, 'backups', 'other');
      writeFileSync(other, '');
      const { pid } = supervisor;
      await supervisor.removeLeftovers(true);
      await supervisor.durableIndex();
      assert.deepEqual([supervisor.pid, existsSync(other)], [pid, false]);
      await eventually('each is named in the log', async () =>
        stuck.every((path) => output.some((line) => line.startsWith(`${path} cannot be removed`))),
      );
    },
  );

  await t.test('IPC-07 has its errors cut, and only its first failure logged', async () => {
    const writer = await current();
    void forge((message) => ({ ...message, error: { code: 'internal', message: huge } }));
    assert.ok(String(await writer.calls.usedBytes().catch(messageOf)).length <= 16_384);
    lines.length = 0;
    for (let count = 0; count < 3; count++) {
      const request = { code: 'internal', message: huge, hint: huge, isDamaged: false };
      const sent = forge(() => ({ method: 'failed', request }));
      writer.calls.usedBytes().catch(() => undefined);
      await sent;
    }
    await writer.calls.usedBytes();
    assert.equal(lines.length, 1);
    assert.ok(lines.join().length < 40_000);
  });

  await t.test('IPC-08 reports a bug without its stack, which goes to the log', async () => {
    const { calls } = await current();
    const batch = { term: 1, firstIndex: 1000, requests: [] };
    assert.doesNotMatch(await calls.execute(batch).then(String, messageOf), /\n|\//);
    await eventually('the stack is logged', async () => output.some((line) => /^ +at /.test(line)));
  });
});

test('IPC-10 the process that received a snapshot has exited when its file is moved', async (t) => {
  const [origin, directory] = [temporaryDirectory(t), temporaryDirectory(t)];
  filledWriter(t, origin);
  filledWriter(t, directory);
  const snapshot = await snapshotOf(t, origin);
  const started = hijack(t, 'stockade-snapshot-receive')((message) => message);
  const finished = Promise.withResolvers<readonly unknown[]>();
  const ignore = (): void => undefined;
  const receiver = new ReceiveProcess({
    directory,
    cluster,
    offer: snapshot.offer,
    hasConfiguration: false,
    incoming: {
      accept: (sink) => sink.onChunk(bytesOf(snapshot)),
      acknowledge: ignore,
      complete: ignore,
      refuse: ignore,
    },
    onFinished: ({ kind }) => finished.resolve([kind, child.signalCode]),
  });
  const child = await started;
  const result = await finished.promise;
  receiver.release();
  await receiver.exited;
  assert.deepEqual(result, ['complete', 'SIGKILL']);
  assert.deepEqual(readdirSync(join(directory, 'incoming')), []);
});

test('IPC-06 a high-water mark beyond the log is not adopted, and raises an alarm', async (t) => {
  const directory = temporaryDirectory(t);
  const writer = writerIn(t, directory, { changes: captureSettings });
  execute(writer, ['CREATE TABLE t(a)']);
  writer.noteHighWater(1000);
  writer.maintain();
  const endpoint = 'https://127.0.0.1:9/';
  const { cdc } = configWith({ 'cdc.enabled': 'true', 'cdc.endpoint': endpoint });
  const { tasks, alarms, tick } = createTasks();
  const webhook = new Webhook({
    directory,
    self: 'n1',
    webhook: { ...cdc, endpoint },
    mayRun: () => true,
    raft: { lastIndex: 1, softState: { term: 1 } },
    members: { all: [], latest: { record: { firstStoreId: 'store' } } },
    calls: { serve: () => undefined },
    alarms,
    tasks,
    log: silent,
  } as unknown as WebhookOptions);
  t.after(() => tasks[Symbol.dispose]());
  await tick();
  const { message } = await eventually('an alarm is raised', async () => alarms.active[0]);
  assert.match(message, /beyond the log/);
  assert.equal(webhook.status()?.['high_water_mark'], 0);
});

test('IPC-07 an API server adds a bounded amount to the audit log', async () => {
  const events: AuditEvent[] = [];
  const record = (batch: readonly AuditEvent[], done?: (durable: boolean) => void): void => {
    events.push(...batch);
    done?.(true);
  };
  const parts = { audit: { record }, users: { reload: () => undefined } };
  const service = createNodeService({} as Channel, parts as unknown as NodeServiceParts);
  for (let count = 0; count < 5000; count++)
    void service.recordAudit({ event: 'login', user: huge });
  assert.ok(events.length < 5000 && events.every(({ user = '' }) => user.length <= 1024));
  assert.ok(events.some(({ event }) => event === 'lost'));
  assert.equal(await service.recordAudit({ event: 'administration' }), true);
  assert.throws(() => service.recordAudit({ event: 'stop' }), /only the node/);
  assert.throws(
    () => Array.from({ length: 100_000 }, () => service.reloadUsers('')),
    /reloaded too often/,
  );
});

test('IPC-07 metrics, alarms and the users of idle streams are bounded', () => {
  const sample = { name: 'a', labels: {}, value: 1 };
  const { faultOf } = apiServerChecks.replies.samples;
  assert.equal(faultOf([sample]), undefined);
  assert.ok(faultOf([{ ...sample, labels: { a: huge } }]));
  assert.ok(faultOf(Array.from({ length: 20_000 }, () => sample)));
  const alarms = new Alarms(silent, Date.now);
  alarms.raise('apply_blocked', huge);
  assert.equal(alarms.active[0]?.message.length, 16_384);
  const streams = new IdleStreams();
  for (let user = 0; user <= 2048; user++) streams.save(String(user), 'baton', 'state');
  assert.deepEqual([streams.resume('0', 'baton'), streams.resume('1', 'baton')], ['', 'state']);
});

test('IPC-07 a line of the log that quotes a huge text is shortened', () => {
  const script = `
    const { createLogger } = await import(${JSON.stringify(import.meta.resolve('#base/telemetry/logger.ts'))});
    const text = 'x'.repeat(100_000);
    createLogger('info', 'json', {}).info({ err: new Error(text), list: [...text] }, text);`;
  const { stderr } = spawnSync(process.execPath, ['--input-type=module', '--eval', script]);
  assert.ok(stderr.length < 16_384);
  assert.equal(JSON.parse(stderr.toString()).shortened, true);
});

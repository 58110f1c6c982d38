// The audit log with its thread on a real disk, including write failures and recovery.
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { mkdirSync, mkdtempSync, readFileSync, rmdirSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { systemFiles } from '#base/io/file-system.ts';
import { threadIdleMs } from '#base/io/start-thread.ts';
import { Alarms } from '#base/telemetry/alarms.ts';
import { createLogger } from '#base/telemetry/logger.ts';
import { AuditLog, createChildRecorder } from '#security/audit/audit-log.ts';
import { auditFiles, readsPath } from '#security/audit/audit-writer.ts';
import { verifyAudit } from '#security/audit/chain.ts';

const setUp = (context: TestContext) => {
  const directory = mkdtempSync(join(tmpdir(), 'stockade-audit-log-'));
  context.after(() => rmSync(directory, { recursive: true, force: true }));
  const path = join(directory, 'audit.log');
  const log = createLogger('silent', 'json', { node: 'n1', part: 'node' });
  const create = (): AuditLog =>
    new AuditLog({ path, node: 'n1', fileBytes: 1_000_000, filesMax: 3 }, log);
  const open = (): AuditLog => {
    const audit = create();
    audit.begin();
    return audit;
  };
  const lines = (): readonly string[] => readFileSync(path, 'utf8').split('\n').slice(0, -1);
  return { path, create, open, lines, log };
};

const recordLogin = (audit: AuditLog, user: string): Promise<boolean> =>
  new Promise((resolve) => audit.record([{ event: 'login', user }], resolve));

test('an event reported as durable is in the file', async (context) => {
  const { path, open, lines } = setUp(context);
  const audit = open();
  const results = await Promise.all(
    Array.from({ length: 500 }, (_, at) => recordLogin(audit, `user-${at}`)),
  );
  assert.ok(results.every(Boolean));
  assert.equal(lines().length, 500);
  await audit.close({ event: 'stop' });
  assert.match(lines().at(-1) ?? '', /"event":"stop"/);
  assert.equal(verifyAudit(auditFiles(path, systemFiles), systemFiles).fault, undefined);
});

test('events recorded before the thread starts are written first', async (context) => {
  const { create, lines } = setUp(context);
  const audit = create();
  const early = recordLogin(audit, 'early');
  audit.begin();
  const late = recordLogin(audit, 'late');
  assert.deepEqual(await Promise.all([early, late]), [true, true]);
  const users = lines().map((line) => (JSON.parse(line) as { user: string }).user);
  assert.deepEqual(users, ['early', 'late']);
  await audit.close({ event: 'stop' });
});

test('events are written even if the node stops before the thread starts', async (context) => {
  const { create, lines } = setUp(context);
  const audit = create();
  audit.record([{ event: 'start' }]);
  await audit.close({ event: 'stop' });
  assert.deepEqual(
    lines().map((line) => (JSON.parse(line) as { event: string }).event),
    ['start', 'stop'],
  );
});

test('AUD-04 a failed write is not reported as durable, and no event is missing after recovery', async (context) => {
  const { path, open, lines } = setUp(context);
  // A directory in place of the file fails every write, like a full or broken disk.
  mkdirSync(path);
  const audit = open();
  assert.equal(await recordLogin(audit, 'first'), false);
  assert.equal(await recordLogin(audit, 'second'), false);
  const failing = audit.state;
  assert.deepEqual([failing.fault, failing.lines, failing.lost], ['EISDIR', 0, 0]);
  rmdirSync(path);
  while (!(await recordLogin(audit, 'third')))
    await new Promise((resolve) => setTimeout(resolve, 20));
  const { fault, lines: lineCount, hash, waiting } = audit.state;
  assert.deepEqual([fault, lineCount, waiting], ['', lines().length, 0]);
  assert.ok(lines().at(-1)?.includes(hash), 'the hash of the last line');
  const users = lines().map((line) => (JSON.parse(line) as { user: string }).user);
  assert.deepEqual(users.slice(0, 2), ['first', 'second']);
  await audit.close({ event: 'stop' });
  assert.equal(verifyAudit(auditFiles(path, systemFiles), systemFiles).fault, undefined);
});

test('a failing or removed log raises an alarm, and delayed events keep their timestamps', async (context) => {
  const { path, open, lines, log } = setUp(context);
  const alarms = new Alarms(log, () => 0);
  const active = (): readonly string[] => alarms.active.map(({ name }) => name);
  const audit = open();
  audit.attachAlarms(alarms);
  await recordLogin(audit, 'first');
  rmSync(dirname(path), { recursive: true });
  writeFileSync(dirname(path), '');
  assert.equal(await recordLogin(audit, 'waits'), false);
  const failedMs = Date.now();
  assert.ok(active().includes('audit_failed'));
  rmSync(dirname(path));
  assert.equal(await recordLogin(audit, 'later'), true);
  assert.deepEqual(active(), ['audit_changed']);
  assert.ok(Date.parse((JSON.parse(lines()[0] ?? '') as { time: string }).time) <= failedMs);
  await audit.close({ event: 'stop' });
});

test('an idle thread exits; the next one continues the chain and notices changes', async (context) => {
  context.mock.timers.enable({ apis: ['setInterval'] });
  const { path, open, lines, log } = setUp(context);
  const alarms = new Alarms(log, () => 0);
  const audit = open();
  audit.attachAlarms(alarms);
  const recordInNewThread = async (user: string): Promise<void> => {
    const [[thread], durable] = await Promise.all([
      once(process, 'worker'),
      recordLogin(audit, user),
    ]);
    assert.ok(durable);
    context.mock.timers.tick(threadIdleMs);
    await once(thread, 'exit');
  };
  await recordInNewThread('first');
  await recordInNewThread('second');
  assert.deepEqual([lines().length, alarms.active.length], [2, 0]);
  assert.equal(verifyAudit(auditFiles(path, systemFiles), systemFiles).fault, undefined);
  writeFileSync(path, `${lines()[0]}\n`);
  await recordInNewThread('third');
  assert.match(lines().join(), /the file was changed/);
  assert.deepEqual([audit.state.lines, alarms.active[0]?.name], [3, 'audit_changed']);
  await audit.close({ event: 'stop' });
});

test('AUD-12 a flood of reads displaces no other event, and each is kept or counted', async (context) => {
  const { path, open, lines } = setUp(context);
  const audit = open();
  const record = createChildRecorder(audit);
  const count = 4000;
  for (let at = 0; at < count; at++) void record({ event: 'read', sql: 'x'.repeat(1000) });
  assert.equal(await record({ event: 'administration' }), true);
  await audit.close({ event: 'stop' });
  assert.deepEqual(
    lines().map((line) => JSON.parse(line).event),
    ['administration', 'stop'],
  );
  const files = auditFiles(readsPath(path), systemFiles);
  assert.equal(verifyAudit(files, systemFiles).fault, undefined);
  const events = files
    .flatMap((file) => readFileSync(file, 'utf8').trim().split('\n'))
    .map((line) => JSON.parse(line));
  const dropped = count - events.filter(({ event }) => event === 'read').length;
  assert.ok(dropped > 0);
  assert.deepEqual([audit.state.lost, events.at(-1).repeated], [dropped, dropped]);
});

// Writing, rotating and verifying the audit log, and detecting tampering.
import assert from 'node:assert/strict';
import {
  appendFileSync,
  copyFileSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  statSync,
  truncateSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { systemClock } from '#base/io/clock.ts';
import { systemFiles } from '#base/io/file-system.ts';
import type { AuditEvent } from '#security/audit/audit-event.ts';
import {
  AuditWriter,
  auditFiles,
  changedFiles,
  overflowPath,
  rotatedPath,
} from '#security/audit/audit-writer.ts';
import { verifyAudit } from '#security/audit/chain.ts';

const event = (user: string): AuditEvent => ({ event: 'login', user, action: 'GET /status' });

const setUp = (context: TestContext, fileBytes = 1_000_000, filesMax = 3) => {
  const directory = mkdtempSync(join(tmpdir(), 'stockade-audit-'));
  context.after(() => rmSync(directory, { recursive: true, force: true }));
  const path = join(directory, 'audit', 'audit.log');
  const options = { path, node: 'n1', fileBytes, filesMax, files: systemFiles, clock: systemClock };
  const open = (): AuditWriter => {
    const writer = new AuditWriter(options);
    context.after(() => writer.close());
    return writer;
  };
  const lines = (): readonly string[] => readFileSync(path, 'utf8').split('\n').slice(0, -1);
  const verify = (expected?: { sequence: number; hash: string }) =>
    verifyAudit(auditFiles(path, systemFiles), systemFiles, expected);
  return { path, open, lines, verify };
};

const setUpWithEvents = (context: TestContext) => {
  const audit = setUp(context);
  const writer = audit.open();
  for (const user of ['a', 'b', 'c', 'd', 'e']) writer.append([event(user)]);
  writer.close();
  return { ...audit, head: writer.head };
};

test('AUD-01 a line records event, user and time, and the chain verifies', (context) => {
  const { path, lines, verify, head } = setUpWithEvents(context);
  const fields = JSON.parse(lines()[1] ?? '') as Record<string, unknown>;
  assert.deepEqual(Object.keys(fields), [
    'v',
    'seq',
    'node',
    'time',
    'event',
    'user',
    'action',
    'prev',
    'hash',
  ]);
  assert.equal(fields['seq'], 2);
  assert.match(String(fields['time']), /^\d{4}-\d\d-\d\dT.*Z$/);
  assert.equal(statSync(path).mode & 0o777, 0o600);
  assert.deepEqual(verify(), {
    lines: 5,
    first: 1,
    head,
    fault: undefined,
    tornBytes: 0,
    isBeginningCut: false,
  });
});

test('AUD-06 a changed, removed, inserted or swapped line is detected and located', (context) => {
  const { path, lines, verify } = setUpWithEvents(context);
  const [one = '', two = '', three = '', four = '', five = ''] = lines();
  for (const [changed, line, reason] of [
    [[one, two.replace('"b"', '"x"'), three, four, five], 2, /changed/],
    [[one, two, four, five], 3, /expected line 3, found line 4/],
    [[two, three, four, five], 0, undefined],
    [[one, three, two, four, five], 2, /expected line 2/],
    [[one, two, two, three, four, five], 3, /expected line 3, found line 2/],
    [[one, two, '{"event":"login"}', three, four, five], 3, /not an audit log line/],
    [[one, two, `${three} `, four, five], 3, /changed/],
    [[one, two, '', three, four, five], 3, /not an audit log line/],
  ] as const) {
    writeFileSync(path, `${changed.join('\n')}\n`);
    const { fault, first } = verify();
    if (reason === undefined) {
      // Older lines may have been rotated away, which the first sequence number shows.
      assert.equal(fault, undefined);
      assert.equal(first, 2);
    } else {
      assert.equal(fault?.line, line);
      assert.match(fault.reason, reason);
    }
  }
});

test('AUD-06 truncation is detected against an externally recorded line', (context) => {
  const { path, lines, verify, head } = setUpWithEvents(context);
  const all = lines();
  writeFileSync(path, `${all.slice(0, 3).join('\n')}\n`);
  assert.equal(verify().fault, undefined, 'a truncated log verifies without an external reference');
  assert.match(verify(head).fault?.reason ?? '', /line 5 is missing: the end was cut off/);
  writeFileSync(path, `${all.join('\n')}\n`);
  assert.equal(verify(head).fault, undefined);
  const other = { sequence: 2, hash: head.hash };
  assert.match(verify(other).fault?.reason ?? '', /line 2 is not the expected one/);
});

test('a reopened log continues its chain', (context) => {
  const { open, verify } = setUpWithEvents(context);
  const writer = open();
  writer.append([event('f'), event('g')]);
  assert.equal(writer.head.sequence, 7);
  assert.deepEqual(verify(), {
    lines: 7,
    first: 1,
    head: writer.head,
    fault: undefined,
    tornBytes: 0,
    isBeginningCut: false,
  });
});

test('a partial line left by a crash is reported but is not damage', (context) => {
  const { path, open, lines, verify } = setUpWithEvents(context);
  appendFileSync(path, '{"v":1,"seq":6,"nod');
  assert.equal(verify().tornBytes, 19);
  const writer = open();
  writer.append([event('f')]);
  assert.match(lines()[0] ?? '', /"detail":"the previous write was truncated"/);
  const { fault, lines: count, tornBytes } = verify();
  assert.deepEqual([fault, count, tornBytes], [undefined, 6, 19]);
});

test('AUD-05 logging continues with a note after the file is removed, truncated or changed', (context) => {
  const { path, open, lines, verify } = setUpWithEvents(context);
  const writer = open();
  writer.append([event('f')]);
  rmSync(path);
  writer.append([event('g')]);
  assert.match(lines()[0] ?? '', /"seq":7.*"detail":"the file was removed"/);
  assert.equal(verify().first, 7, 'the first sequence number reveals the missing lines');
  assert.ok(verify().isBeginningCut);
  truncateSync(path, 10);
  writer.append([event('h')]);
  assert.match(lines()[0] ?? '', /"seq":8.*"detail":"the file was changed"/);
  writer.close();
  const text = readFileSync(path, 'utf8').replace('"h"', '"x"');
  writeFileSync(path, text);
  open().append([event('i')]);
  assert.match(lines()[0] ?? '', /"detail":"the last line of the file was changed"/);
  assert.ok(changedFiles(path, systemFiles).length >= 1, 'the changed file is preserved');
});

test('files rotate by size, the chain spans them, and the oldest is removed', (context) => {
  const { path, open, verify } = setUp(context, 4096, 3);
  const writer = open();
  for (let count = 0; count < 100; count++) writer.append([event(`user-${count}`)]);
  const files = readdirSync(join(path, '..'));
  assert.equal(files.length, 3);
  for (const name of files) assert.ok(statSync(join(path, '..', name)).size < 4096 + 500);
  const { fault, first, head } = verify();
  assert.equal(fault, undefined);
  assert.ok(first > 1 && head.sequence === 100);
  const [older = '', ...newer] = auditFiles(path, systemFiles);
  assert.deepEqual(
    [verify().isBeginningCut, verifyAudit(newer, systemFiles).isBeginningCut],
    [false, true],
  );
  writeFileSync(older, readFileSync(older, 'utf8').replace('user-', 'xser-'));
  assert.equal(verify().fault?.file, older);
});

test('AUD-07 names with newlines, quotes and escapes stay on one line', (context) => {
  const { open, lines, verify } = setUp(context);
  const names = ['a\nb', 'a","hash":"', '\u001b[31m', '\u2028', '{"v":1}', '\ud800'];
  open().append(names.map(event));
  assert.equal(lines().length, names.length);
  assert.equal(verify().fault, undefined);
  const second = JSON.parse(lines()[1] ?? '') as { user: string };
  assert.equal(second.user, 'a","hash":"');
  assert.equal(lines().join('').includes('\u001b'), false);
});

test('AUD-05 a file that was replaced by a copy receives no more lines', (context) => {
  const { path, open, lines } = setUp(context);
  const writer = open();
  writer.append([event('a')]);
  copyFileSync(path, `${path}.copy`);
  renameSync(`${path}.copy`, path);
  writer.append([event('b')]);
  assert.match(lines().at(-1) ?? '', /"user":"b".*the file was changed/);
});

for (const partialLine of ['', '{"v":1,"se']) {
  test(`a node that stopped with ${partialLine.length} bytes in a new file continues with its chain`, (context) => {
    const { path, open, verify } = setUpWithEvents(context);
    renameSync(path, rotatedPath(path, 1));
    writeFileSync(path, partialLine);
    open().append([event('f')]);
    const { fault, first, head, isBeginningCut } = verify();
    assert.deepEqual([fault, first, head.sequence, isBeginningCut], [undefined, 1, 6, false]);
  });
}

test('AUD-09 administrative events survive any number of denials, even across restarts', (context) => {
  const { path, open, lines, verify } = setUp(context, 8000, 2);
  for (let start = 0; start < 4; start++) {
    const writer = open();
    writer.append([{ event: 'administration', action: `remove n${start}` }]);
    for (let batch = 0; batch < 20; batch++) {
      writer.append(Array.from({ length: 5 }, () => ({ event: 'denied' })));
    }
    writer.close();
  }
  assert.equal(lines().filter((line) => line.includes('remove n')).length, 4);
  const files = auditFiles(overflowPath(path), systemFiles);
  const overflow = verifyAudit(files, systemFiles);
  assert.deepEqual([files.length, overflow.fault, verify().fault], [2, undefined, undefined]);
  assert.equal(verify().head.sequence + overflow.head.sequence, 404);
});

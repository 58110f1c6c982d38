// What an audited read looks like once the node has cut its fields.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Authorizer } from '#db/authorizer/authorizer.ts';
import type { AuditEvent } from '#security/audit/audit-event.ts';
import { createChildRecorder } from '#security/audit/audit-log.ts';
import type { Caller } from '#service/caller.ts';
import { ReadAudit } from '#service/read-audit.ts';

const authorizer = new Authorizer(
  ['salary', 'harmless_notes'].map((name) => ({
    type: 'table',
    name,
    sql: `CREATE TABLE ${name}(a)`,
  })),
);

const eventOf = (statements: readonly string[]): AuditEvent => {
  const events: AuditEvent[] = [];
  const record = createChildRecorder({
    record: (batch) => void events.push(...batch),
    countDroppedRead: () => assert.fail('the event was dropped'),
  });
  const audit = new ReadAudit(record, () => 0);
  const texts = [[...statements, 'SELECT a FROM salary'].join(';')];
  const caller = { user: 'ada', address: '::1', requestId: 'r', tokenId: '', serial: '' } as Caller;
  audit.recordStatements(caller, texts, authorizer.authorize({ texts }));
  audit.close();
  return events[0] ?? assert.fail('there is no event');
};

test('AUD-12 harmless statements do not push a table out of an event, and a cut is marked', () => {
  const numbers = Array.from({ length: 100 }, (_, at) => at);
  const padded = eventOf(
    numbers.map(
      (at) =>
        `WITH pragma_padding${at} AS MATERIALIZED (SELECT 1) SELECT 1 FROM pragma_padding${at}`,
    ),
  );
  assert.match(padded.tables ?? '', /^salary,pragma_.*…$/);
  assert.match(padded.sql ?? '', /…$/);

  const spellingOf = (bits: number): string =>
    'harmless_notes'.replaceAll(/./g, (letter, at) =>
      (bits >> at) % 2 ? letter.toUpperCase() : letter,
    );
  const respelled = eventOf(numbers.map((at) => `SELECT 1 FROM ${spellingOf(at)}`));
  assert.match(respelled.tables ?? '', /^harmless_notes,salary$/i);
});

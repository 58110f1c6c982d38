// What sends the console's pipelines, against the table of cases that all our clients share.
import { readFileSync } from 'node:fs';
import { test } from 'node:test';
import { setDefaultCACertificates } from 'node:tls';
import type { CallKind } from '#base/repeat-rule.ts';
import { FetchSender } from '#console/api/fetch-sender.ts';
import { type Case, runCases, type Trial } from '#test/clients/cases.ts';

const kindsByCall: Readonly<Record<Trial['call'], CallKind>> = {
  read: 'read',
  write: 'write',
  begin: 'read',
  step: 'step',
  commit: 'commit',
  rollback: 'step',
};

const perform = async ({ call, isFirst, url, ca, token, timeoutMs }: Trial): Promise<string> => {
  setDefaultCACertificates([readFileSync(ca, 'utf8')]);
  const sender = new FetchSender((init) => {
    const headers = new Headers(init.headers);
    headers.set('authorization', `Bearer ${token}`);
    return fetch(`${url}/v3/repeatable`, { ...init, headers, redirect: 'manual' });
  });
  const send = (kind: CallKind, sql: string) => {
    const pipeline = { requests: [{ type: 'execute', stmt: { sql } }] };
    return sender.send(pipeline, { kind, timeoutMs, signal: AbortSignal.timeout(timeoutMs) });
  };
  if (!isFirst) await send('read', 'SELECT 1');
  const outcome = await send(kindsByCall[call], 'INSERT INTO t VALUES (1)');
  return 'results' in outcome ? 'ok' : outcome.error.code;
};

const applies = ({ call, attempts, expires, outcome }: Case): boolean => {
  const lastReply = attempts.at(-1)?.reply;
  // `fetch` does not tell why it has failed, so a request to a closed port counts as sent.
  const needsCause = outcome === 'TLS_FAILED' || (expires === true && lastReply === 'no leader');
  // Neither is up to the sender. e2e/console tests how a script ends.
  const endsScript = call === 'rollback' || lastReply === 'ok without a baton';
  return !needsCause && !endsScript;
};

test('the console follows the table of cases', (t) => runCases(t, perform, { applies }));

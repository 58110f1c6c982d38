// Callers and requests for tests that use the parts of the data service directly.
import assert from 'node:assert/strict';
import { Principal } from '#security/auth/principal.ts';
import type { TableRules } from '#security/auth/table-rules.ts';
import type { Caller } from '#service/caller.ts';
import { defaultOptions, type SqlRequest } from '#service/data-request.ts';
import { hasSql, RunningRequest, type RunningSql } from '#service/running-requests.ts';

/** A user with all permissions. */
export const testCaller = (tables?: TableRules): Caller => {
  const principal = new Principal('ada', { permissions: new Set(['all']), tables });
  return {
    user: 'ada',
    tokenId: '',
    address: '127.0.0.1',
    requestId: 'r',
    principal: () => principal,
    recordDenial: () => undefined,
  };
};

export const runningRequest = (fields: Partial<SqlRequest>, tables?: TableRules): RunningSql => {
  const request = { kind: 'request', texts: [], statements: [], ...fields } as const;
  const running = new RunningRequest(testCaller(tables), request, defaultOptions, () => 0);
  assert.ok(hasSql(running));
  return running;
};

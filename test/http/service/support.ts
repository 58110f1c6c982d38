// Callers and requests for tests that use the parts of the data service directly.
import { Principal, type TableRules } from '#auth/principal.ts';
import type { Caller } from '#http/service/caller.ts';
import { type DataRequest, requestDefaults } from '#http/service/data-request.ts';
import { RunningRequest } from '#http/service/running-requests.ts';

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

export const runningRequest = (
  request: Partial<DataRequest>,
  tables?: TableRules,
): RunningRequest =>
  new RunningRequest(
    testCaller(tables),
    { ...requestDefaults, kind: 'request', ...request },
    () => 0,
  );

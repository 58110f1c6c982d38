// Repeats a request that a node has refused for a passing reason, such as an election.
import type { HttpResponse } from './request.ts';
import { eventually } from './wait.ts';

/** The error codes of a change of leader. */
const electionErrors = /"code":"(?:no_leader|not_leader|leadership_lost|unreachable)"/;

/** A read waits this long for a quorum, which a stalled machine may miss. */
const confirmMs = 1000;
const confirmTimeoutsMax = 2;

/** The errors of a linearizable read that no quorum confirmed. */
export const unconfirmedReadErrors =
  /"code":"(?:not_leader|no_leader|timeout|unreachable|stale_read)"|"error":"[^"]*timeout/;

/**
 * Retries a request that was not applied because of a leader change. A node waits three seconds for
 * a leader, and an election on a busy machine may take longer. Any `timeout` is returned, except
 * that of a read which really waited for a quorum, and even that is not retried for long.
 */
export const retryDuringElection = <Result extends Pick<HttpResponse, 'status' | 'text'>>(
  request: () => Promise<Result>,
): Promise<Result> => {
  let timeouts = 0;
  return eventually('a leader accepts the request', async () => {
    const sinceMs = performance.now();
    const response = await request();
    const { status, text } = response;
    if (status < 503 || /"applied":"(?:yes|unknown)"/.test(text)) return response;
    if (electionErrors.test(text)) return undefined;
    const hasWaited = performance.now() - sinceMs > 0.9 * confirmMs;
    if (!hasWaited || !text.includes('"error":"the request timed out"')) return response;
    timeouts += 1;
    return timeouts > confirmTimeoutsMax ? response : undefined;
  });
};

/** The errors of a node whose database lags after a writer restart or a machine stall. */
const laggingErrors =
  /"code":"not_ready".*"applied":"no"|"error":"index \d+: timeout waiting for fsm"/;

/** Like `retryDuringElection`, but also retries while the database lags. */
export const retryUntilReady = <Result extends Pick<HttpResponse, 'status' | 'text'>>(
  request: () => Promise<Result>,
): Promise<Result> =>
  eventually('the database keeps up', async () => {
    const response = await retryDuringElection(request);
    return laggingErrors.test(response.text) ? undefined : response;
  });

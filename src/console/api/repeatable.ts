// Sends a pipeline until its outcome is known. All attempts have one key, so the cluster applies a
// write once. See "Repeating requests" in docs/reference/libsql.md.
import { ApiError, notResponding, request } from './session.ts';

export interface Pipeline {
  readonly baton: string | null;
  readonly requests: readonly object[];
}

export interface Reply<Body> {
  readonly body: Body;
  /** For the next pipeline. */
  readonly mark: string | null;
}

interface Options {
  /** From an earlier reply, if there is one. */
  readonly mark: string | null;
  /** What the pipeline can make durable. A write needs a mark for that, and a COMMIT does not. */
  readonly effect: 'none' | 'write' | 'commit';
  readonly signal: AbortSignal;
}

/** No repeat begins later than this after the first failure. */
const repeatMsMax = 30_000;
/** The pause before a repeat doubles from the first to the second. */
const [pauseMsMin, pauseMsMax] = [25, 1000];

const post = (pipeline: Pipeline, headers: Record<string, string>, init: RequestInit) =>
  request('/v3/repeatable', { ...init, method: 'POST', headers, body: JSON.stringify(pipeline) });

/**
 * Repeats until there is a reply, a final refusal, or `signal` aborts.
 *
 * @throws ApiError whose `applied` is true of all attempts
 */
export const sendRepeatably = async <Body>(
  pipeline: Pipeline,
  { mark, effect, signal }: Options,
): Promise<Reply<Body>> => {
  const key = crypto.randomUUID();
  let mayHaveRun = false;
  let untilMs: number | undefined;
  for (let attempt = 1; ; attempt++) {
    const headers = {
      'idempotency-key': key,
      'stockade-attempt': String(attempt),
      ...(mark !== null && { 'stockade-mark': mark }),
      ...(mayHaveRun && { 'stockade-repeat': '1' }),
    };
    let failure: ApiError;
    try {
      const response = await post(pipeline, headers, { signal });
      return { body: await response.json(), mark: response.headers.get('stockade-mark') };
    } catch (error) {
      failure = error instanceof ApiError ? error : notResponding();
    }
    mayHaveRun ||= failure.applied !== 'no' && (effect !== 'write' || mark !== null);
    // A repeat needs a mark from before the attempt that it repeats.
    if (!mayHaveRun) mark = failure.mark ?? mark;
    if (failure.code === 'MARK_REQUIRED' && attempt === 1) continue;
    untilMs ??= Date.now() + repeatMsMax;
    if (!failure.retry || signal.aborted || Date.now() > untilMs) {
      const isRolledBack = effect === 'commit' && failure.code === 'TRANSACTION_CLOSED';
      const applied = mayHaveRun && effect !== 'none' && !isRolledBack ? 'unknown' : 'no';
      throw new ApiError(failure.status, failure.message, { code: failure.code, applied });
    }
    const pauseMs = Math.min(pauseMsMin * 2 ** attempt, pauseMsMax);
    await new Promise((resolve) => setTimeout(resolve, pauseMs));
  }
};

const rollbackTimeoutMs = 5000;

/**
 * Rolls back the transaction of a baton, even while the page unloads. Never rejects: if this fails,
 * the transaction ends when its time is up.
 *
 * @param isUsed whether the baton was sent before. Only a repeat ends the transaction then, and it
 *   also interrupts a statement that is running.
 */
export const rollBack = async (baton: string, isUsed: boolean): Promise<void> => {
  const headers = {
    'idempotency-key': crypto.randomUUID(),
    ...(isUsed && { 'stockade-repeat': '1' }),
  };
  const init = { keepalive: true, signal: AbortSignal.timeout(rollbackTimeoutMs) };
  await post({ baton, requests: [{ type: 'close' }] }, headers, init).catch(() => undefined);
};

// Sends a pipeline until its outcome is known, so that the cluster applies a write once.
import { FetchSender, type SendOptions } from './fetch-sender.ts';
import { ApiError, respond } from './session.ts';

interface Pipeline {
  readonly baton: string | null;
  readonly requests: readonly object[];
}

const post = (init: RequestInit): Promise<Response> => respond('/v3/repeatable', init);

const sender = new FetchSender(post);

/** @throws ApiError whose `applied` is true of all attempts */
export const sendPipeline = async <Body extends { readonly results: unknown }>(
  pipeline: Pipeline,
  options: SendOptions,
): Promise<Body> => {
  const outcome = await sender.send<Body>(pipeline, options);
  if ('results' in outcome) return outcome;
  const { error, cause, status } = outcome;
  const applied = error.code === 'OUTCOME_UNKNOWN' ? 'unknown' : 'no';
  const message = status === 0 ? cause.message : `${cause.code}: ${cause.message}`;
  throw new ApiError(status, message, { code: cause.code, applied });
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
  const body = JSON.stringify({ baton, requests: [{ type: 'close' }] });
  await post({ ...init, method: 'POST', headers, body }).catch(() => undefined);
};

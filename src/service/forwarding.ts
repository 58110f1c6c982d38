// Forwards a request to the leader, where http/forwarded-requests.ts serves it. The node that has
// the client authenticates it.
//
// A large result stays with the API server that produces it, and each further chunk is fetched by a
// request of its own. The steps of a read-only transaction go to their API server in the same way.

import { CodedError, type Condition, conditionFrom, isErrorCode } from '#base/errors.ts';
import { itemsOfText, Pace, type Sliced } from '#base/sliced.ts';
import { type ForwardReply, type ForwardRequest, holderOf, type Level } from '#protocol/forward.ts';
import { conditionFromWords, reasonFromWords } from '#protocol/previous-release.ts';
import type { Backend } from './backend.ts';
import { accepted, type DataReply, type DataResult, Redirect } from './data-request.ts';
import { messageOf, unflattenReply } from './forwarded-request.ts';
import type { RunningRequest } from './running-requests.ts';
import { splitSql } from './sql-text.ts';
import { inSlices } from './time-slices.ts';

/** Judges by the words alone, because this node's schema may be behind the leader's. */
function* onlyReads(texts: readonly string[]): Sliced<boolean> {
  const pace = new Pace();
  for (const text of texts) {
    if (pace.isDue(itemsOfText(text))) yield;
    if ((yield* splitSql(text)).some(({ kind }) => kind !== 'read')) return false;
  }
  return true;
}

/**
 * Has the leader serve a request, or the holder of its read-only transaction.
 *
 * @throws CodedError, such as the other node's own; Redirect
 */
export const forward = async (
  backend: Backend,
  running: RunningRequest,
  level: Level,
): Promise<DataReply> => {
  const { request, options, caller } = running;
  // The leader may refuse a read replica's `request`, so one that only reads is sent as a query.
  const mayBeRefused = request.kind === 'request' && !backend.view.voter;
  const isQuery = mayBeRefused && (await inSlices(caller.user, onlyReads(request.texts)));
  const kind = isQuery ? 'query' : request.kind;
  const { leader } = backend.view;
  if (running.holder === undefined) {
    if (caller.isForwarded === true)
      throw new CodedError('not_leader', 'This node is not the leader');
    if (leader === undefined) throw new CodedError('no_leader', 'leader not found');
    if (options.redirect) throw new Redirect(leader.apiUrl);
  }
  running.enter('forwarded');
  running.forwardedTo = running.holder?.node ?? leader?.name;
  const waitMs = options.forwardedMs ?? options.timeoutMs;
  const message = messageOf(running, level, waitMs - running.elapsedMs, kind);
  const first = await exchange(backend, message, () => running.stoppedBy !== undefined);
  if (first.resultId === '') {
    // Rows go only to a caller who may still read them.
    if (kind === 'query') running.enter('forwarded');
    return unflattenReply(kind, first);
  }
  const timeoutMs = Math.ceil(waitMs);
  const further = {
    ...message,
    texts: [],
    statements: [],
    transactionId: first.resultId,
    timeoutMs,
  };
  let isComplete = false;
  running.onEnd(() => {
    if (!isComplete) void backend.forward({ ...further, kind: 'result-close' });
  });
  const withRest = (chunk: ForwardedChunk): DataResult => {
    isComplete = chunk.resultId === '';
    running.enter('forwarded');
    return isComplete ? chunk : { ...chunk, rest: running.restOfResult(next) };
  };
  const next = async (): Promise<DataResult> => {
    running.enter('forwarded');
    return withRest(await exchange(backend, { ...further, kind: 'result-next' }));
  };
  return withRest(first);
};

type ForwardedChunk = DataResult & { readonly resultId: string };

const exchange = async (
  backend: Backend,
  request: ForwardRequest,
  isCancelled?: () => boolean,
): Promise<ForwardedChunk> => {
  const reply = await backend.forward(request, isCancelled);
  const isUnreachable = reply.kind === 'refused' && reply.code === 'unreachable';
  const holder = isUnreachable ? holderOf(request.transactionId) : undefined;
  if (holder !== undefined) {
    const message = `The snapshot of this read is on the node ${holder.node}, which cannot be reached; start again`;
    throw new CodedError('transaction_ended', message);
  }
  const chunk = accepted(reply);
  if (chunk.status !== 200) throw errorFromLeader(chunk);
  return { ...chunk, kind: 'rows', condition: conditionIn(chunk, chunk.error) };
};

const conditionIn = ({ condition }: ForwardReply, message: string): Condition | undefined =>
  conditionFrom(condition) ?? conditionFromWords(message);

/** Anything unclear in the leader's error body counts as an unknown outcome. */
const errorFromLeader = (reply: ForwardReply): CodedError => {
  try {
    const { code, error, applied } = JSON.parse(Buffer.from(reply.json).toString());
    const isKnown = applied === 'no' || applied === 'yes';
    const message = String(error);
    if (isErrorCode(code))
      return new CodedError(code, message, {
        applied: isKnown ? applied : 'unknown',
        condition: conditionIn(reply, message),
        reason: reply.reason || reasonFromWords(message),
      });
  } catch {
    // Reported below.
  }
  return new CodedError('internal', "The leader's response is malformed", { applied: 'unknown' });
};

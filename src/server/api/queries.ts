// What a node's API servers have under way, and how one of it is ended: by the API server that has
// it, or here, when it is queued or executing. What is in the log is not ended by anybody.

import type { RunningQuery } from '#http/backend.ts';
import type { BackendRefusal, DoneReply } from '#protocol/backend.ts';
import { refused } from '#protocol/write-request.ts';
import type { Sequencer } from '#replication/sequencer.ts';
import type { ApiServers } from './api-servers.ts';

/** Where requests may be. */
export interface QueriesContext {
  readonly apiServers: ApiServers | undefined;
  readonly sequencer: Sequencer;
  /** Where the leader is asked, as a sentence has it; empty: unknown. */
  readonly leader: string;
}

/** What a client hears whose write was ended before the log had it. */
const killedWrite: BackendRefusal = refused(
  'killed',
  'somebody who may (permission kill) ended this write before it was in the log',
);

/** What all API servers have under way. */
export const runningQueries = async ({
  apiServers,
  sequencer,
}: QueriesContext): Promise<readonly RunningQuery[]> => {
  const running = (await apiServers?.queries()) ?? [];
  const executing = sequencer.running?.requestId;
  return running.map((query) =>
    query.state === 'proposed' && query.id === executing ? { ...query, state: 'executing' } : query,
  );
};

/** Ends a request of this node. */
export const killQuery = async (id: string, context: QueriesContext): Promise<DoneReply> => {
  const verdicts = (await context.apiServers?.kill(id)) ?? [];
  if (verdicts.includes('killed')) return { kind: 'done' };
  if (verdicts.includes('proposed')) {
    const ended = context.sequencer.cancel(id, killedWrite);
    return ended ? { kind: 'done' } : refused('not_killable', inTheLog);
  }
  if (verdicts.includes('forwarded')) {
    const there = context.leader === '' ? '' : ` (${context.leader})`;
    return refused('not_killable', `The leader${there} runs this request: end it there, by its id`);
  }
  return refused('not_found', 'No request of this id is under way at this node');
};

const inTheLog =
  'The write is in the log: it is applied as soon as it is committed, and its client hears of it';

// Ranks across releases. A node with 1.4 has no report in its heartbeat replies, and as the leader
// it reads none. It uses the call `health` instead, which this module answers and makes.
import { type PeerCalls, peerCalls } from '#cluster/peers/peer-calls.ts';
import type { NodeId } from '#raft/types.ts';
import { behindMs, rankingTickMs } from './limits.ts';
import type { RankWatch } from './rank-watch.ts';
import { type Rank, ranks } from './ranks.ts';

/** With a longer `diskMs`, 1.4 prefers another successor. */
const diskMsMax = 500;

export const serveHealth = (calls: PeerCalls, watch: RankWatch): void =>
  calls.serve(peerCalls.health, () => {
    const { rank, wallMs, isFull, applyingMs: stalledMs } = watch.report;
    const diskMs = Math.round(watch.disk.syncMs);
    return { wallMs, stalledMs, isFull, canServe: rank < ranks.cannotWrite, diskMs };
  });

/**
 * Call it for each voter, every `rankingTickMs`. A link that stalls the log stalls this call too,
 * and the voter then counts as one without a report. Never rejects.
 */
export const pollIfOlder = async (
  name: NodeId,
  calls: PeerCalls,
  { followers }: RankWatch,
  electionMs: number,
): Promise<void> => {
  if (!followers.isOlder(name)) return;
  const health = await calls.tryCall(name, peerCalls.health, null, rankingTickMs);
  if (health === undefined) return followers.record(name, undefined);
  const { wallMs, stalledMs, isFull, canServe = true, diskMs = 0 } = health;
  let rank: Rank = diskMs >= diskMsMax ? ranks.impaired : ranks.fit;
  if (stalledMs >= behindMs) rank = ranks.behind;
  if (!canServe) rank = ranks.cannotWrite;
  if (isFull || diskMs >= electionMs) rank = ranks.cannotVote;
  followers.record(name, { rank, wallMs, isFull, applyingMs: stalledMs });
};

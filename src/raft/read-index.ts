// Linearizable reads without a log entry (dissertation 6.4). The leader records its commit index,
// then confirms with a quorum that it is still the leader. Reads that arrive in one turn share a
// round. Heartbeats carry the round number, and confirming a round also confirms earlier ones.
import { invariant } from '#base/invariant.ts';
import { readRoundsInFlightMax, readsWaitingMax } from './limits.ts';
import { quorumValue } from './quorum.ts';
import {
  type LeaderState,
  leaderOf,
  membershipOf,
  type PendingReads,
  type RaftState,
} from './raft-state.ts';
import type { Refusal } from './ready.ts';
import { indexZero } from './types.ts';

export const createPendingReads = (): PendingReads => ({
  waiting: [],
  rounds: [],
  lastRound: 0,
  inFlight: 0,
});

/** Queues a read for the next round. Requires a committed entry of the current term (6.4). */
export const readIndex = (state: RaftState, context: number): Refusal | undefined => {
  const { role } = state;
  if (role.kind !== 'leader') return { kind: 'not-leader', leader: leaderOf(state) };
  if (state.commitIndex < role.barrierIndex) return { kind: 'no-entry-of-own-term-committed' };
  if (role.reads.waiting.length + role.reads.inFlight >= readsWaitingMax) {
    return { kind: 'invalid', reason: 'too many reads are waiting for a quorum' };
  }
  role.reads.waiting.push(context);
  return undefined;
};

/**
 * Starts a round for the queued reads, and returns whether it did. The caller then sends
 * heartbeats, so that only messages sent after the reads arrived can confirm them.
 */
export const startReadRound = (state: RaftState, role: LeaderState): boolean => {
  const { reads } = role;
  if (reads.waiting.length === 0 || reads.rounds.length >= readRoundsInFlightMax) return false;
  reads.lastRound += 1;
  reads.rounds.push({
    number: reads.lastRound,
    index: state.commitIndex,
    contexts: reads.waiting,
  });
  reads.inFlight += reads.waiting.length;
  reads.waiting = [];
  return true;
};

/** The number that heartbeats carry: the latest round's while any is in progress, else 0. */
export const currentReadContext = (role: LeaderState): number =>
  role.reads.rounds.length === 0 ? 0 : role.reads.lastRound;

/** Completes the rounds that a quorum has confirmed. */
export const finishReadRounds = (state: RaftState, role: LeaderState): void => {
  const { reads } = role;
  if (reads.rounds.length === 0) return;
  const confirmed = quorumValue(membershipOf(state), (node) =>
    node === state.self ? reads.lastRound : (role.progress.get(node)?.readRound ?? 0),
  );
  const confirmedRounds = reads.rounds.filter((round) => round.number <= confirmed);
  if (confirmedRounds.length === 0) return;
  invariant(confirmed <= reads.lastRound, 'only a round that was begun is confirmed');
  reads.rounds = reads.rounds.filter((round) => round.number > confirmed);
  for (const { contexts, index } of confirmedRounds) {
    reads.inFlight -= contexts.length;
    invariant(index <= state.commitIndex, 'a read waits for a committed entry');
    for (const context of contexts) {
      state.outbox.readStates.push({ context, index, refused: false });
    }
  }
};

/** Fails all pending reads when leadership ends. */
export const refuseReads = (state: RaftState, role: LeaderState): void => {
  const contexts = [...role.reads.rounds.flatMap((round) => round.contexts), ...role.reads.waiting];
  for (const context of contexts) {
    state.outbox.readStates.push({ context, index: indexZero, refused: true });
  }
  invariant(
    contexts.length === role.reads.inFlight + role.reads.waiting.length,
    'every read is counted',
  );
  role.reads.rounds = [];
  role.reads.waiting = [];
  role.reads.inFlight = 0;
};

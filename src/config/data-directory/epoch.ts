// Cluster epochs, encoded in Raft terms. Recovery from a lost quorum starts a new epoch whose terms
// exceed all earlier ones, so the old cluster can never outvote the new one.
//
// An epoch has 2^32 terms. The first half is for the entry that recovery appends on each survivor.
// These terms preserve the order of the logs, so an election still picks the most recent log, and
// two such entries are equal only if the preceding logs are. Elections use the second half.
import { invariant } from '#base/invariant.ts';
import { type Term, term } from '#raft/types.ts';

const epochTerms = 2 ** 32;
const electionTermsOffset = 2 ** 31;
const electionRanksOffset = 2 ** 30;

/** Maps the terms of an epoch, in order, into the first half of the next. Undefined if too high. */
const rankOf = (lastTerm: number): number | undefined => {
  const offset = lastTerm % epochTerms;
  if (lastTerm < epochTerms || offset < electionTermsOffset) {
    return offset < electionRanksOffset ? offset : undefined;
  }
  const rank = electionRanksOffset + offset - electionTermsOffset;
  return rank < electionTermsOffset ? rank : undefined;
};

/** The epoch of a term: 0 until the first recovery. */
export const epochOf = (raftTerm: number): number => Math.floor(raftTerm / epochTerms);

/** Whether an entry of this term was written by a recovery, not by a leader. */
export const isRecoveryTerm = (raftTerm: number): boolean =>
  epochOf(raftTerm) > 0 && raftTerm % epochTerms < electionTermsOffset;

/**
 * The term of the recovery entry for a log that ends in `lastTerm`. Undefined if the log already
 * ends with consecutive recoveries and no leader was elected since.
 */
export const recoveryTermAfter = (lastTerm: Term): Term | undefined => {
  const rank = rankOf(lastTerm);
  if (rank === undefined) return undefined;
  const epochStart = (epochOf(lastTerm) + 1) * epochTerms;
  invariant(
    Number.isSafeInteger(epochStart + epochTerms),
    'the terms of an epoch must be safe integers',
  );
  return term(epochStart + rank);
};

/** The term of a recovered node before its first election. */
export const firstTermOf = (recoveryTerm: Term): Term =>
  term(epochOf(recoveryTerm) * epochTerms + electionTermsOffset);

/** Cold-start terms count the seconds since 1 January 2026 UTC. */
const originMs = Date.UTC(2026, 0, 1);

/** Lasts until 2057. A later clock is ignored, because elections need the remaining ranks. */
const clockTermsMax = electionRanksOffset - 2 ** 26;

/**
 * The lowest term in which a node campaigns if it starts and finds no leader. Data directories
 * restored from copies would otherwise reuse terms, and Raft treats entries with equal index and
 * term as identical. The clock is the only state that a restore does not rewind. A wrong clock
 * loses only this protection.
 */
export const termFloorAt = (ownTerm: Term, wallMs: number): Term => {
  const seconds = Math.floor((wallMs - originMs) / 1000);
  if (seconds < 0 || seconds > clockTermsMax) return ownTerm;
  return term((epochOf(ownTerm) === 0 ? 0 : firstTermOf(ownTerm)) + seconds);
};

/** Elections that a node may have missed beyond the terms that a clock can give. */
const missedElectionsMax = 1024;
/** Recoveries that a node with an empty log may have missed. */
const missedRecoveriesMax = 1024;

/**
 * Whether elections, cold starts and one recovery can have led to a peer's term. The limit ignores
 * this node's clock, which may be wrong. It follows the log (`lastTerm`) rather than `ownTerm`, so
 * that a series of heartbeats cannot walk one node out of the reach of the others.
 */
export const isReachableTerm = (
  peerTerm: number,
  ownTerm: Term,
  lastTerm: Term,
  extraTerms: number,
): boolean => {
  const epoch = epochOf(peerTerm);
  const epochMax = lastTerm === 0 ? missedRecoveriesMax : epochOf(lastTerm) + 1;
  if (epoch > Math.max(epochMax, epochOf(ownTerm)) || isRecoveryTerm(peerTerm)) return false;
  const first = epoch === 0 ? 0 : firstTermOf(term(peerTerm));
  return peerTerm <= Math.max(first + clockTermsMax, lastTerm) + missedElectionsMax + extraTerms;
};

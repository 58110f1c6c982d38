// Epochs of a cluster, kept in its terms. A recovery from a lost quorum begins a new one: its terms
// are higher than any of before, so whoever is left of the old cluster never outvotes the new one.
//
// An epoch has 2^32 terms. The first half is for the entries that recoveries write, one a survivor;
// they keep the order of the logs that they end, so an election among the survivors finds the best
// log as it always does, and two of them are the same entry only when the logs before are the same.
// Elections of the epoch have the second half.
import { invariant } from '#invariant.ts';
import { type Term, term } from '#raft/types.ts';

const epochTerms = 2 ** 32;
const electedFrom = 2 ** 31;
const ranksOfElected = 2 ** 30;

const rankOf = (lastTerm: number): number | undefined => {
  const offset = lastTerm % epochTerms;
  if (lastTerm < epochTerms || offset < electedFrom) {
    return offset < ranksOfElected ? offset : undefined;
  }
  const rank = ranksOfElected + offset - electedFrom;
  return rank < electedFrom ? rank : undefined;
};

/** Which epoch a term is of: 0 until the first recovery. */
export const epochOf = (itsTerm: number): number => Math.floor(itsTerm / epochTerms);

/** Whether an entry of this term was written by a recovery, not by a leader. */
export const isRecoveryTerm = (itsTerm: number): boolean =>
  epochOf(itsTerm) > 0 && itsTerm % epochTerms < electedFrom;

/**
 * The term of the entry that ends a log whose last entry is of `lastTerm`; undefined: the log ends
 * with a recovery that followed another one, and no leader since.
 */
export const recoveryTermAfter = (lastTerm: Term): Term | undefined => {
  const rank = rankOf(lastTerm);
  if (rank === undefined) return undefined;
  const begin = (epochOf(lastTerm) + 1) * epochTerms;
  invariant(Number.isSafeInteger(begin + epochTerms), 'an epoch has room for its terms');
  return term(begin + rank);
};

/** The term that a node of a recovered cluster is in before its first election. */
export const firstTermOf = (recoveryTerm: Term): Term =>
  term(epochOf(recoveryTerm) * epochTerms + electedFrom);

/** Terms of a cold start count the seconds since then: 1 January 2026 UTC. */
const originMs = Date.UTC(2026, 0, 1);

/** Until 2057. A clock that says later is not believed: elections need the rest of the ranks. */
const clockedTermsMax = ranksOfElected - 2 ** 26;

/**
 * The earliest term in which a node campaigns that starts in `ownTerm` and meets no leader.
 * Directories that were put back from copies would else use the terms again that the cluster has
 * used since, and Raft takes entries of one index and term for the same. Only the clock is not put
 * back. A wrong one costs nothing but this protection.
 */
export const termFloorAt = (ownTerm: Term, wallMs: number): Term => {
  const seconds = Math.floor((wallMs - originMs) / 1000);
  if (seconds < 0 || seconds > clockedTermsMax) return ownTerm;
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
  return peerTerm <= Math.max(first + clockedTermsMax, lastTerm) + missedElectionsMax + extraTerms;
};

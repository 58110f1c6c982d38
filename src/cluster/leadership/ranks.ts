// The faults that a node can have, and the rank that each gives it. ranking.ts has the rule.

/** From the best to the worst. The numbers are part of the peer protocol. */
export const ranks = { fit: 1, impaired: 2, behind: 3, cannotWrite: 4, cannotVote: 5 } as const;

export type Rank = (typeof ranks)[keyof typeof ranks];

interface FaultRow {
  readonly rank: Rank;
  /**
   * False if the fault only makes a node a worse successor. A change of leader has a cost, so a
   * leader needs a reason that is more certain, or more lasting.
   */
  readonly movesLeader: boolean;
}

/** The names are part of the peer protocol too. */
const faultTable = {
  /** An append, or any write to the data directory, does not return. */
  logStalled: { rank: ranks.cannotVote, movesLeader: true },
  diskFull: { rank: ranks.cannotVote, movesLeader: true },
  /** The database or the log was deleted, so the log is suspended. */
  filesMissing: { rank: ranks.cannotVote, movesLeader: true },
  /** A vote is synced before it is sent, so an election would need several rounds. */
  syncOutlastsElection: { rank: ranks.cannotVote, movesLeader: false },

  /** The writer, an API server or a reader that writes wait for has work, and does none. */
  processStalled: { rank: ranks.cannotWrite, movesLeader: true },
  /** API servers keep exiting, readers cannot start, or the audit log refuses requests. */
  apiFailing: { rank: ranks.cannotWrite, movesLeader: true },
  /** The replica is quarantined, or is blocked at an entry. */
  dataUnusable: { rank: ranks.cannotWrite, movesLeader: true },
  /** The node has no API server yet, or is stopping. A leader that stops plans its own transfer. */
  notServing: { rank: ranks.cannotWrite, movesLeader: false },
  /** Its connections for entries do not reach a quorum. A leader measures its log instead. */
  isolated: { rank: ranks.cannotWrite, movesLeader: false },

  /** Its next entries take long to apply, as on all nodes during a VACUUM. */
  applying: { rank: ranks.behind, movesLeader: false },

  diskSlow: { rank: ranks.impaired, movesLeader: true },
  /** The first sign of `diskSlow`. Disks that slow down together must not move the leadership. */
  recentSyncSlow: { rank: ranks.impaired, movesLeader: false },
  /** As the leader it would refuse writes that need space. `Ranking` says when a leader moves. */
  diskLow: { rank: ranks.impaired, movesLeader: false },
  /** `node.avoidLeadership`. The operator knows what no node measures, such as its distance. */
  avoidsLeadership: { rank: ranks.impaired, movesLeader: true },
  /** It is catching up after its start, or is cut off from this leader. */
  notReady: { rank: ranks.impaired, movesLeader: false },
} as const satisfies Record<string, FaultRow>;

export type Fault = keyof typeof faultTable;

/** Whether a node has each fault. */
export type Faults = Readonly<Record<Fault, boolean>>;

const allFaults = Object.keys(faultTable) as readonly Fault[];
const leaderFaults = allFaults.filter((fault) => faultTable[fault].movesLeader);

/** The faults that a node has, as it reports them. */
export const namesOf = (faults: Faults): readonly Fault[] =>
  allFaults.filter((fault) => faults[fault]);

export const worstOf = (left: Rank, right: Rank): Rank => (left > right ? left : right);

const worstAmong = (counted: readonly Fault[], faults: Faults): Rank =>
  counted.reduce<Rank>(
    (worst, fault) => (faults[fault] ? worstOf(worst, faultTable[fault].rank) : worst),
    ranks.fit,
  );

/** The rank of a node with these faults, as a successor. */
export const rankOf = (faults: Faults): Rank => worstAmong(allFaults, faults);

/** The rank of a leader with these faults. It is never worse than `rankOf`. */
export const leaderRankOf = (faults: Faults): Rank => worstAmong(leaderFaults, faults);

/** The rank in a message. One that a later release has added counts as the worst. */
export const rankFrom = (number: number): Rank =>
  Object.values(ranks).find((rank) => rank === number) ?? ranks.cannotVote;

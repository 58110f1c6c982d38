// The rates of network, disk and clock faults for a seed. Each kind of fault is absent in some
// seeds, so that none masks another.
import type { Random } from '#test/raft/random.ts';

/** In runs with slow faults, the election timeout is a tenth of the real one, as are all times. */
export const timeScale = 10;
export const secondMs = 1000 / timeScale;

/** The mean length of a tick. */
export const tickMs = 10;

/** Chances are from 0 to 1; `...EveryMs` is a mean, Infinity for never. */
export interface FaultProfile {
  readonly lossChance: number;
  readonly duplicateChance: number;
  readonly delayMsMax: number;
  readonly longDelayChance: number;
  readonly syncMsMax: number;
  readonly slowSyncChance: number;
  /** Probabilities that a sync finds the disk full, or fails. */
  readonly diskFullChance: number;
  readonly syncFailsChance: number;
  readonly crashPerEffectChance: number;
  /** Probability that a node handles more input before processing its Readys. */
  readonly batchChance: number;
  readonly tickSpread: number;
  readonly crashEveryMs: number;
  readonly partitionEveryMs: number;
  readonly configurationEveryMs: number;
  readonly transferEveryMs: number;
  readonly compactEveryMs: number;
  readonly pauseEveryMs: number;
  readonly clockJumpEveryMs: number;
  /** How often a leader is suspended and partitioned; see sim-operator.ts. */
  readonly suspendLeaderEveryMs: number;
  readonly diskLossEveryMs: number;
  readonly diskReplacementEveryMs: number;
  readonly backUpEveryMs: number;
  readonly rollBackEveryMs: number;
  /** How often the operator repairs nodes with replaced or rolled-back disks. */
  readonly repairDisksEveryMs: number;
}

/** Draws the profile of a seed. */
export const drawFaultProfile = (random: Random): FaultProfile => {
  const sometimes = (chance: number): number => (random.chance(0.5) ? chance : 0);
  const every = (meanMs: number): number =>
    random.chance(0.6) ? meanMs * (0.5 + random.below(100) / 66) : Number.POSITIVE_INFINITY;
  return {
    lossChance: sometimes(random.pick([0.01, 0.05, 0.2])),
    duplicateChance: sometimes(random.pick([0.02, 0.1])),
    delayMsMax: random.pick([1, 5, 20]),
    longDelayChance: sometimes(0.03),
    syncMsMax: random.pick([1, 3, 15]),
    slowSyncChance: sometimes(0.05),
    diskFullChance: sometimes(0.01),
    syncFailsChance: sometimes(0.003),
    crashPerEffectChance: sometimes(random.pick([0.0005, 0.003])),
    batchChance: sometimes(0.4),
    tickSpread: random.pick([0, 0.3]),
    crashEveryMs: every(400),
    partitionEveryMs: every(350),
    configurationEveryMs: every(120),
    transferEveryMs: every(300),
    compactEveryMs: every(100),
    pauseEveryMs: every(600),
    clockJumpEveryMs: every(500),
    suspendLeaderEveryMs: Number.POSITIVE_INFINITY,
    diskLossEveryMs: every(3000),
    diskReplacementEveryMs: every(1500),
    backUpEveryMs: 100,
    rollBackEveryMs: every(300),
    repairDisksEveryMs: 100,
  };
};

/** The fault-free profile for the recovery phase. */
export const noFaults: FaultProfile = {
  lossChance: 0,
  duplicateChance: 0,
  delayMsMax: 2,
  longDelayChance: 0,
  syncMsMax: 1,
  slowSyncChance: 0,
  diskFullChance: 0,
  syncFailsChance: 0,
  crashPerEffectChance: 0,
  batchChance: 0,
  tickSpread: 0,
  crashEveryMs: Number.POSITIVE_INFINITY,
  partitionEveryMs: Number.POSITIVE_INFINITY,
  configurationEveryMs: Number.POSITIVE_INFINITY,
  transferEveryMs: Number.POSITIVE_INFINITY,
  compactEveryMs: Number.POSITIVE_INFINITY,
  pauseEveryMs: Number.POSITIVE_INFINITY,
  clockJumpEveryMs: Number.POSITIVE_INFINITY,
  suspendLeaderEveryMs: Number.POSITIVE_INFINITY,
  diskLossEveryMs: Number.POSITIVE_INFINITY,
  diskReplacementEveryMs: Number.POSITIVE_INFINITY,
  backUpEveryMs: Number.POSITIVE_INFINITY,
  rollBackEveryMs: Number.POSITIVE_INFINITY,
  repairDisksEveryMs: Number.POSITIVE_INFINITY,
};

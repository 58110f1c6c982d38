// Searches for sequences of actions that harm a node or its other users, and shrinks what it finds.
import * as fc from 'fast-check';
import { type Action, actions, partsOf } from './actions.ts';
import { type Observation, Target } from './target.ts';

export interface FuzzOptions {
  readonly seed: number;
  /** The search ends after this many sequences, or after this time. Shrinking takes longer. */
  readonly runs: number;
  readonly seconds: number;
  readonly nodes: number;
  readonly budgetMiB: number;
  readonly stallMsMax: number;
  /** Generates only actions of these kinds. */
  readonly only?: readonly string[] | undefined;
  /** Sequences to try before the generated ones. They count as runs. */
  readonly examples?: readonly (readonly Action[])[];
  readonly onProgress?: (sequence: readonly Action[], observation: Observation) => void;
}

/** A node may exceed its budget by a tenth, because it measures its processes at intervals. */
export const budgetTolerance = 1.1;

/** These send hundreds of requests at once, and another request may wait behind all of them. */
const crowdKinds: readonly Action['kind'][] = ['flood', 'steps', 'forward', 'call'];
const crowdStallFactor = 5;

/** A paused virtual machine can count as CPU time, so only a stall that recurs is a finding. */
const stallAttempts = 3;

/** Resolves with a description of the smallest harmful sequence, or undefined if none was found. */
export const fuzz = async (options: FuzzOptions): Promise<string | undefined> => {
  const { seed, nodes, budgetMiB, only, examples = [] } = options;
  let target = await Target.start(nodes, budgetMiB);
  let hasFinding = false;

  const findingsOf = async (sequence: readonly Action[]): Promise<readonly string[]> => {
    const hasCrowd = sequence.flatMap(partsOf).some(({ kind }) => crowdKinds.includes(kind));
    const stallMsMax = options.stallMsMax * (hasCrowd ? crowdStallFactor : 1);
    for (let attempt = 1; ; attempt++) {
      const observation = await target.observe(sequence);
      options.onProgress?.(sequence, observation);
      const { faults, memoryMiB, stallMs } = observation;
      if (faults.length > 0) return faults;
      if (memoryMiB > budgetMiB * budgetTolerance)
        return [`a node took ${Math.round(memoryMiB)} MiB, with a budget of ${budgetMiB}`];
      if (stallMs <= stallMsMax) return [];
      if (attempt === stallAttempts)
        return [`the second user waited for ${Math.round(stallMs)} ms of an API server's CPU time`];
    }
  };

  const endMs = performance.now() + options.seconds * 1000;
  const isOver = (): boolean => !hasFinding && performance.now() > endMs;
  const isWanted = (action: Action): boolean =>
    partsOf(action).every(({ kind }) => only?.includes(kind) ?? true);
  const sequences = fc.array(actions.filter(isWanted), { minLength: 1, maxLength: 3 });
  const property = fc.property<[readonly Action[]]>(sequences, async (sequence) => {
    if (isOver()) throw new fc.PreconditionFailure(true);
    const findings = await findingsOf(sequence);
    if (findings.length === 0) return;
    hasFinding = true;
    // The next candidate must not be blamed for what this one left behind.
    await target.stop();
    target = await Target.start(nodes, budgetMiB);
    throw new Error(findings.join('; '));
  });
  let report: string | undefined;
  const reporter: fc.Plugin<[readonly Action[]]> = () => ({
    onAllRunsComplete: ({ counterexample, errorInstance }) => {
      if (counterexample === null) return;
      report = `${String(errorInstance)}\nSeed ${seed}, shrunk to: ${JSON.stringify(counterexample[0])}`;
    },
  });
  try {
    await fc.assert<[readonly Action[]]>(property, {
      seed,
      numRuns: options.runs,
      noDefaultPlugins: true,
      plugins: [fc.unbiased(), reporter],
      examples: examples.map((sequence): [readonly Action[]] => [sequence]),
    });
    return report;
  } finally {
    await target.stop();
  }
};

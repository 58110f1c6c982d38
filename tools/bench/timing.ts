// Times work that the benchmark's own process does.

export const elapsedMs = async (work: () => unknown): Promise<number> => {
  const startMs = performance.now();
  await work();
  return performance.now() - startMs;
};

export const median = (values: readonly number[]): number =>
  values.toSorted((left, right) => left - right)[Math.floor(values.length / 2)] ?? 0;

/** The median of the rounds' ratios. Within a round, a machine's speed drifts least. */
export const medianRatio = (own: readonly number[], other: readonly number[]): number =>
  median(own.map((rate, round) => rate / (other[round] ?? Number.NaN)));

/** A run pays for what the previous one left, such as a checkpoint, so the order alternates. */
export const inOrderOfRound = <Item>(items: readonly Item[], round: number): readonly Item[] =>
  round % 2 === 0 ? items.toReversed() : items;

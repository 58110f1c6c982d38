// Writes that have the same result on both engines, and store different values. A model of the
// content check feeds the real `compareReplicas`, which must never give up a value that a client
// was told for one that it was not.
import { compareReplicas } from '#cluster/consistency/comparison.ts';
import type { NodeId } from '#raft/types.ts';
import type { World } from '#test/sim/world.ts';
import type { Command } from './model-database.ts';

/** Every tenth command stores a value that depends on the engine. */
export const storesEngineValue = ({ id }: Command): boolean => id.endsWith('7');

/** What a database holds besides its counter. Both are lists of log indexes. */
export class StoredValues {
  /** Entries whose value is not that of their leader. No node knows these. */
  wrong: readonly number[] = [];
  /** Entries of the other engine that were replayed without a digest, and not compared since. */
  unverified: readonly number[] = [];

  /** The database has lost the entries after `index`. */
  truncateAfter(index: number): void {
    this.wrong = this.wrong.filter((at) => at <= index);
    this.unverified = this.unverified.filter((at) => at <= index);
  }

  /** Takes over another database's entries up to `index`, as a snapshot does. */
  copyFrom(source: StoredValues, index: number): void {
    for (const list of ['wrong', 'unverified'] as const) {
      const later = this[list].filter((at) => at > index);
      this[list] = [...source[list].filter((at) => at <= index), ...later];
    }
  }
}

/** Compares the replicas at `index`, which all have applied, and repairs those that differ. */
export const checkContent = (
  world: World,
  leader: NodeId,
  voters: readonly NodeId[],
  replicas: ReadonlyMap<string, StoredValues>,
  index: number,
): void => {
  const contentOf = (name: string) =>
    replicas
      .get(name)
      ?.wrong.filter((at) => at <= index)
      .join();
  const names = [...replicas.keys()];
  const unverified = names.filter((name) =>
    replicas.get(name)?.unverified.some((at) => at <= index),
  );
  const result = compareReplicas({
    self: leader,
    voters,
    others: names.filter((name) => name !== leader),
    unverified,
    relation: (left, right) => {
      const [a, b] = [contentOf(left), contentOf(right)];
      if (a === undefined || b === undefined) return 'unknown';
      return a === b ? 'same' : 'different';
    },
  });
  const replace = (name: string, source: string): void => {
    if (contentOf(source) !== '') world.fail(`${name} takes the wrong values of ${source}`);
    replicas.get(name)?.copyFrom(replicas.get(source) ?? world.fail('no such source'), index);
  };
  const verified = names.filter((name) => !unverified.includes(name));
  for (const name of verified) {
    if (contentOf(name) !== '') world.fail(`${name} is verified, but has wrong values`);
  }
  for (const name of unverified) {
    const match = verified.find((other) => contentOf(other) === contentOf(name));
    if (match !== undefined) replace(name, match);
  }
  if (result.kind === 'followers-differ') for (const name of result.nodes) replace(name, leader);
  else if (result.kind === 'leader-differs') replace(leader, result.nodes[0] ?? '');
  else return;
  world.counts.valuesRepaired += 1;
};

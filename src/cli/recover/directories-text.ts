// What data directories of stopped nodes hold, as a table for a person who has to choose among
// them.

import { epochOf } from '#data-directory/epoch.ts';
import type { StoppedNode } from '#server/recovery/stopped-node.ts';
import { tableText } from '#table.ts';

const headings = ['node', 'epoch', 'last entry', 'its term', 'committed', 'applied', 'voters'];

const rowOf = (node: StoppedNode): readonly string[] => {
  const { identity, lastIndex, lastTerm, stopped, writer, membership } = node;
  return [
    identity.name,
    String(epochOf(lastTerm)),
    String(lastIndex),
    String(lastTerm),
    String(stopped.log.recovered.hardState.commitIndex),
    String(writer.state.appliedIndex),
    membership.voters.join(','),
  ];
};

/** A line for each directory; `committed` is what the node knew when it last wrote. */
export const directoriesText = (nodes: readonly StoppedNode[]): string =>
  tableText([headings, ...nodes.map(rowOf)]).trimEnd();

// Starts the nodes of a `stockade up` cluster, and keeps its cluster.json current.

import { openAppend, systemFiles } from '#base/io/file-system.ts';
import { cryptoRandom } from '#base/io/random.ts';
import { writeFileAtomically } from '#base/io/write-file-atomically.ts';
import { requireUsableBudget } from '#config/node-memory.ts';
import { formatClusterFile, type NodeLayout, type UpLayout } from './layout.ts';
import { type SupervisedNode, type SupervisorEvents, superviseNode } from './supervise.ts';

/** The option that gives a node its share of the memory. @throws CodedError `config_invalid` */
export const memoryOptionFor = (count: number, totalBytes: number | undefined): string => {
  if (totalBytes === undefined) return `--nodes-on-machine=${count}`;
  const bytes = Math.floor(totalBytes / count);
  requireUsableBudget(bytes);
  return `--node.memoryBytes=${bytes}`;
};

export const startNodes = (
  layout: UpLayout,
  restart: boolean,
  runOptions: readonly string[],
  observer?: SupervisorEvents,
): readonly SupervisedNode<NodeLayout>[] => {
  const nodes: SupervisedNode<NodeLayout>[] = [];
  for (const node of layout.nodes) {
    const events: SupervisorEvents = {
      onStarted: (_, pid) => {
        observer?.onStarted(node, pid);
        if (systemFiles.status(layout.clusterFile) !== undefined) writeClusterFile(layout, nodes);
      },
      onExited: ({ name, log }, reason, restarts) => {
        observer?.onExited(node, reason, restarts);
        const next = restarts ? 'restarting it' : 'not restarting it';
        process.stderr.write(
          `stockade: node ${name} exited (${reason}); ${next}; its log: ${log}\n`,
        );
      },
    };
    nodes.push(
      superviseNode(node, restart, (path) => openAppend(path).descriptor, events, runOptions),
    );
  }
  return nodes;
};

export const writeClusterFile = (
  layout: UpLayout,
  nodes: readonly SupervisedNode<NodeLayout>[],
): void => {
  const members = nodes.filter(({ isStopped }) => !isStopped);
  writeFileAtomically(
    { path: layout.clusterFile, content: Buffer.from(formatClusterFile(layout, members)) },
    { files: systemFiles, random: cryptoRandom },
  );
};

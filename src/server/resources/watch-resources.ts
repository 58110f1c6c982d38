// Connects the watches of memory and temporary files to a node's processes.

import { availableParallelism } from 'node:os';
import { Leftovers } from '#base/io/garbage-collector.ts';
import {
  canListChildren,
  type ProcessMemory,
  temporaryBytesOf,
  treeMemoryOf,
} from '#base/io/proc.ts';
import type { Logger } from '#base/telemetry/logger.ts';
import { memoryWarnings } from '#config/node-memory.ts';
import type { ApiServers } from '#server/api/api-servers.ts';
import type { Permits } from '#server/api/permits.ts';
import type { RaftNode } from '#server/raft-node.ts';
import { MemoryWatch } from './memory-watch.ts';
import { TemporaryFileWatch } from './temporary-files.ts';

/** Starts the watches. They poll rarely, except after `hurry`. */
export const watchResources = (
  { config, effects: { files, clock }, supervisor, alarms }: RaftNode,
  apiServers: ApiServers,
  permits: Permits,
  log: Logger,
) => {
  for (const warning of memoryWarnings(config, availableParallelism())) log.warn(warning);
  if (!canListChildren(files))
    log.warn('/proc does not list child processes: the memory budget cannot be enforced');
  const nowMs = (): number => clock.monotonicMs();
  const measure = (): readonly ProcessMemory[] => treeMemoryOf(process.pid, files);
  const servesRequests = ({ ancestors }: ProcessMemory): boolean =>
    apiServers.pids.some((pid) => ancestors.includes(pid));
  const leftovers = new Leftovers(() => undefined);
  const memory = new MemoryWatch({
    budgetBytes: config.node.memoryBytes,
    measure,
    writerPid: () => supervisor.pid,
    servesRequests,
    freeGarbage: () => {
      apiServers.broadcastNow((server) => server.freeGarbage());
      supervisor.current?.notify.freeGarbage();
      void leftovers.freeAll();
    },
    // An API server may be too busy to act at once, so it is only told why.
    end: (ended) => {
      apiServers.broadcastNow((server) => server.readerExceededBudget(ended));
      killIfAlive(ended.pid);
    },
    isBusy: () => permits.areInUse,
    nowMs,
    alarms,
    log,
  });
  supervisor.exceedsBudget = () =>
    memory.checkWrite() ? (memory.isWriteTheCause ? 'alone' : 'with-others') : undefined;
  const temporaryFiles = new TemporaryFileWatch({
    space: () => files.space(config.node.data),
    measure: () =>
      measure()
        .filter(servesRequests)
        .map(({ pid }) => ({ pid, bytes: temporaryBytesOf(pid) })),
    charge: (usage) => apiServers.broadcast((server) => server.chargeTemporaryFiles(usage)),
    nowMs,
  });
  return {
    hurry: (): void => {
      memory.hurry();
      temporaryFiles.hurry();
    },
    stop: (): void => {
      memory.stop();
      temporaryFiles.stop();
    },
  };
};

const killIfAlive = (pid: number): void => {
  try {
    process.kill(pid, 'SIGKILL');
  } catch {
    // It has exited since it was measured.
  }
};

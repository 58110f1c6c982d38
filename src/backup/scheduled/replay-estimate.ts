// Estimates from the node's log how long a restore would take to replay the entries after a backup.
// The archive would not do, because a node may have no key to read it.

import { unreachable } from '#base/invariant.ts';
import { commandKindOf } from '#protocol/command-kind.ts';
import { decodeMaintenance } from '#protocol/maintenance-codec.ts';
import { decodeProposal } from '#protocol/proposal.ts';
import { type Entry, logIndex } from '#raft/types.ts';
import type { DurableLog } from '#replication/raft-log/durable-log.ts';

/** What a replay spends on an entry besides its SQL, whose CPU time is in whole milliseconds. */
const entryMs = 0.25;
/** Bounds the time for which one read of the log occupies the node. */
const readBytesMax = 64 * 1024;

export class ReplayEstimate {
  readonly #log: Pick<DurableLog, 'read'>;
  /** Kept between calls, so that each entry is read once, and the log may discard it. */
  #counted = { afterIndex: 0, lastIndex: 0, ms: 0 };

  constructor(log: Pick<DurableLog, 'read'>) {
    this.#log = log;
  }

  /**
   * Milliseconds for the committed entries after `afterIndex`, up to `lastIndex`. Undefined if one
   * is a VACUUM, as in a purge, or may be one because the log no longer has it.
   *
   * @throws CodedError `log_damaged`
   */
  async between(afterIndex: number, lastIndex: number): Promise<number | undefined> {
    if (this.#counted.afterIndex !== afterIndex)
      this.#counted = { afterIndex, lastIndex: afterIndex, ms: 0 };
    // A cancelled call may still be running, so each works on a copy.
    const counted = { ...this.#counted };
    while (counted.lastIndex < lastIndex) {
      const entries = await this.#log.read(logIndex(counted.lastIndex + 1), readBytesMax);
      if (entries.length === 0) return undefined;
      for (const entry of entries.filter(({ index }) => index <= lastIndex)) {
        const ms = replayMsOf(entry);
        if (ms === undefined) return undefined;
        counted.ms += ms;
        counted.lastIndex = entry.index;
      }
    }
    this.#counted = counted;
    return counted.ms;
  }
}

const replayMsOf = ({ kind, data }: Entry): number | undefined => {
  if (kind !== 'command') return 0;
  const { command, execution } = decodeProposal(data);
  const ms = entryMs + (execution?.cpuMs ?? 0);
  const commandKind = commandKindOf(command);
  switch (commandKind) {
    case 'sql':
    case 'load-step':
      return ms;
    case 'maintenance':
      return decodeMaintenance(command) === 'vacuum' ? undefined : ms;
    default:
      return unreachable(commandKind);
  }
};

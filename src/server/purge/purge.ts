// Removes what has been deleted from the files of a cluster. `stockade purge` asks for four steps:
//
//   seal      each member   starts a new log file, so that the old ones can be deleted as a whole
//   rewrite   the leader    replicates the entries that clean the database, and a VACUUM
//   erase     each member   deletes the old database, log files, captured changes and copies
//   backup    the leader    starts the backup after which the older ones can expire
//
// No step leaves anything that a later one has to finish, so a purge can stop and start again at
// any point. A step that fails is no confirmation.

import { CodedError } from '#base/errors.ts';
import { nodeNameFrom } from '#base/identity/names.ts';
import { unreachable } from '#base/invariant.ts';
import { formatTime } from '#base/io/time-text.ts';
import { pollUntil, withTimeout } from '#base/io/timers.ts';
import { peerCalls } from '#cluster/peers/peer-calls.ts';
import type { PurgeResult, PurgeStep } from '#cluster/peers/purge-messages.ts';
import type { WriteReply } from '#protocol/write-request.ts';
import type { LogIndex } from '#raft/types.ts';
import type { AuditedRunner } from '#server/admin/admin-socket.ts';
import type { RaftNode } from '#server/raft-node.ts';
import { accepted } from '#service/data-request.ts';
import { vacuumDeadlineMs } from '#service/limits.ts';
import { eraseFiles } from './erase-files.ts';
import { rewriteDatabase } from './rewrite-database.ts';

/** A step waits for the log, then for its files, and needs time for its own work. */
const waitsPerStep = 3;
const stepMsMin = 30_000;

/** Takes steps on this node, and passes those for other members on. */
export class Purge {
  readonly #node: RaftNode;
  readonly #runAudited: AuditedRunner;
  /** It is lost with a restart, as is the log's promise not to reuse the sealed files. */
  #sealedIndex: LogIndex | undefined;

  constructor(node: RaftNode, runAudited: AuditedRunner) {
    this.#node = node;
    this.#runAudited = runAudited;
    node.peers.calls.serve(peerCalls.purge, (step, from) =>
      runAudited(`purge: ${step.kind} for ${from}`, () => this.#take(step)),
    );
  }

  /** @throws CodedError unless the member confirms that it has completed the step */
  ask(member: string, step: PurgeStep): Promise<PurgeResult> {
    const workMs = step.kind === 'rewrite' ? vacuumDeadlineMs : stepMsMin;
    const timeoutMs = workMs + waitsPerStep * step.waitMs;
    return this.#runAudited(`purge: ${step.kind} on ${member}`, async () => {
      if (member !== this.#node.identity.name) return this.#call(member, step, timeoutMs);
      const result = await withTimeout(this.#take(step), timeoutMs, undefined);
      if (result !== undefined) return result;
      throw new CodedError('timeout', 'it has not finished in time', { hint: 'Raise --wait.' });
    });
  }

  #call(member: string, step: PurgeStep, timeoutMs: number): Promise<PurgeResult> {
    const { peers } = this.#node;
    if (!peers.transport.isUp(nodeNameFrom(member)))
      throw new CodedError('unreachable', 'it is not connected', { hint: 'Start it.' });
    return peers.calls.call(member, peerCalls.purge, step, timeoutMs);
  }

  async #take({ kind, index, waitMs }: PurgeStep): Promise<PurgeResult> {
    const node = this.#node;
    // A new leader may not know yet that the last deletes in its log are committed.
    await this.#waitForEntry(Math.max(index, node.raft.lastIndex), waitMs);
    switch (kind) {
      case 'seal':
        this.#sealedIndex = await node.raftLog.seal();
        return { index: this.#sealedIndex, remaining: [] };
      case 'rewrite':
        return rewriteDatabase(node, waitMs);
      case 'erase':
        if (this.#sealedIndex === undefined)
          throw new CodedError('not_ready', 'it has restarted during the purge');
        await eraseFiles(node, { sealedIndex: this.#sealedIndex, vacuumIndex: index, waitMs });
        return { index, remaining: [] };
      case 'backup':
        return this.#startBackup();
      default:
        return unreachable(kind);
    }
  }

  async #waitForEntry(index: number, waitMs: number): Promise<void> {
    const { writes, effects } = this.#node;
    if (await pollUntil(() => writes.feed.settledIndex >= index, waitMs, effects.clock)) return;
    throw new CodedError('timeout', `it has not applied entry ${index} yet`, {
      hint: 'Let it catch up, or raise --wait.',
    });
  }

  async #startBackup(): Promise<PurgeResult> {
    const { backups, writes, effects } = this.#node;
    // Retention keeps the segment that has a backup's last entry, so that segment must not hold
    // sealed entries, which are all archived by now. A new session never merges the segments of
    // the previous one, and the barrier makes the backup end in the new session.
    backups?.archiver.reconnect();
    const barrier = new Promise<WriteReply>((reply) => writes.sequencer.submitBarrier(reply));
    const { index } = accepted(await barrier);
    if (backups === undefined)
      return { index, remaining: ['any earlier backups: the leader has no store, and took none'] };
    backups.scheduled.backUpThrough(index);
    const { count: keep, periodMs: keepFor } = backups.scheduled.retention;
    const end =
      keepFor === undefined
        ? 'for good, because backup.auto.keepFor is off'
        : `until the first backup interval that ends after ${formatTime(effects.clock.wallMs() + keepFor)}`;
    const count = keep > 1 ? `, and until ${keep} backups are newer` : '';
    const store = `the backups and archived writes before entry ${index}, ${end}${count}`;
    return { index, remaining: [store] };
  }
}

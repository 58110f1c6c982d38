// Applies a log in this process along a random schedule of batches, restarts, rollbacks and
// interruptions.

import assert from 'node:assert/strict';
import type { Clock } from '#base/io/clock.ts';
import type { CaptureSettings } from '#db/changes/open-capture.ts';
import { openWriter } from '#db/writer/open-writer.ts';
import type { AppliedBatch, CommittedEntry, Writer } from '#db/writer/writer.ts';
import { decodeCommand, encodeCommand } from '#protocol/command-codec.ts';
import { type Outcome, renderBits } from '#protocol/outcome.ts';
import { decodeProposal } from '#protocol/proposal.ts';
import { dataOf, effects, interactiveOf } from '#test/db/support.ts';
import type { AuthorizedLog } from './authorized-log.ts';
import type { Draw } from './draw.ts';

/** A batch, and what happens after it. */
export interface ScheduledBatch {
  /** Index of the last entry of the batch. */
  readonly through: number;
  readonly restart: boolean;
  /** The writer executes the batch first, as a leader, instead of applying it. */
  readonly asLeader: boolean;
  /** Index of an entry that is then executed out of turn and rolled back; 0 for none. */
  readonly abandoned: number;
}

/** Random batches of one to ten entries. */
export const drawBatches = (draw: Draw, entries: number): readonly ScheduledBatch[] => {
  const batches: ScheduledBatch[] = [];
  for (let through = 0; through < entries;) {
    through = Math.min(entries, through + 1 + draw.below(draw.chance(20) ? 10 : 4));
    const abandoned = draw.chance(20) ? 1 + draw.below(entries) : 0;
    batches.push({ through, restart: draw.chance(20), asLeader: draw.chance(50), abandoned });
  }
  return batches;
};

class Interrupted extends Error {}

/** A clock that interrupts the work on its nth reading. */
const interruptingClock = (reads: number): Clock => {
  let remaining = reads;
  return {
    monotonicMs: () => {
      remaining -= 1;
      if (remaining === 0) throw new Interrupted();
      return 1;
    },
    wallMs: () => 0,
    cpuMs: () => 0,
  };
};

/** Executes the entry's command twice in a batch and once interactively, and commits none. */
const abandon = (writer: Writer, { data }: CommittedEntry): void => {
  const { appliedIndex, schemaIndex } = writer.state;
  const proposal = decodeProposal(data);
  const command = encodeCommand({ ...decodeCommand(proposal.command), schemaIndex });
  const request = { ...proposal, command, ticket: 1, render: renderBits.wanted };
  writer.execute({ term: 1, firstIndex: appliedIndex + 1, requests: [request, request] });
  writer.rollback();
  writer.beginHeld({ ...interactiveOf(0), user: 'ada' });
  writer.stepHeld(request);
  writer.rollback();
};

const executionOf = (data: Uint8Array): object => ({
  ...decodeProposal(Buffer.from(data)).execution,
  cpuMs: 0,
});

/** Re-executes the requests of a prefix of the entries, which must produce the same entries. */
const executeAsLeader = (writer: Writer, entries: readonly CommittedEntry[]): AppliedBatch => {
  const requests = entries.map(({ index, data, render }) => ({
    ...decodeProposal(data),
    ticket: index,
    render,
  }));
  const firstInteractive = requests.findIndex(
    ({ command }) => decodeCommand(command).interactive !== undefined,
  );
  if (firstInteractive === 0) return writer.apply(entries.slice(0, 1));
  if (firstInteractive > 0) requests.length = firstInteractive;
  const firstIndex = writer.state.appliedIndex + 1;
  const outcomes = writer.execute({ term: 1, firstIndex, requests }).map((result, at) => {
    const entry = entries[at];
    assert.ok(result.kind === 'executed' && entry !== undefined, result.kind);
    assert.deepEqual(executionOf(dataOf(result)), executionOf(entry.data));
    return { index: entry.index, outcome: result.outcome ?? assert.fail('no outcome') };
  });
  return { ...writer.commit(), outcomes };
};

/** Applies the batches after the database's applied index. */
export const applyBatches = (
  writer: Writer,
  entries: readonly CommittedEntry[],
  batches: readonly ScheduledBatch[],
  onBatch: (applied: ReturnType<Writer['apply']>) => void,
): ScheduledBatch | undefined => {
  for (const scheduled of batches) {
    while (writer.state.appliedIndex < scheduled.through) {
      const batch = entries.slice(writer.state.appliedIndex, scheduled.through);
      const applied = scheduled.asLeader ? executeAsLeader(writer, batch) : writer.apply(batch);
      assert.deepEqual(applied.mismatches, []);
      onBatch(applied);
    }
    const abandoned = entries[scheduled.abandoned - 1];
    if (abandoned !== undefined) abandon(writer, abandoned);
    if (scheduled.restart) return scheduled;
  }
  return undefined;
};

/** Applies a log along a random schedule, and returns the outcomes by index. */
export const applyRandomSchedule = (
  directory: string,
  { foreignKeys, entries }: AuthorizedLog,
  draw: Draw,
  captured?: CaptureSettings,
): ReadonlyMap<number, Outcome> => {
  const changes = captured === undefined ? {} : { changes: captured };
  let remaining = drawBatches(draw, entries.length);
  // The first reading of the clock is taken while the writer opens.
  const interruptions = Array.from({ length: draw.below(3) }, () => 2 + draw.below(40));
  const outcomes = new Map<number, Outcome>();
  while (remaining.length > 0) {
    const clock = interruptingClock(interruptions.shift() ?? 0);
    const writer = openWriter({
      dataDirectory: directory,
      foreignKeys,
      ...changes,
      ...effects,
      clock,
    });
    try {
      const restartAfter = applyBatches(writer, entries, remaining, (batch) => {
        for (const { index, outcome } of batch.outcomes) outcomes.set(index, outcome);
      });
      remaining =
        restartAfter === undefined ? [] : remaining.slice(remaining.indexOf(restartAfter) + 1);
    } catch (thrown) {
      if (!(thrown instanceof Interrupted)) throw thrown;
    } finally {
      writer.close();
    }
  }
  return outcomes;
};

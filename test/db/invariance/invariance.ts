// Applies one log in three ways: entry by entry on its leader; in random batches with restarts,
// rollbacks and interruptions; and likewise in processes that are killed.

import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { openWriter } from '#db/writer/open-writer.ts';
import type { Outcome } from '#protocol/outcome.ts';
import { decodeProposal } from '#protocol/proposal.ts';
import { eventsIn } from '../changes/events.ts';
import { captureSettings, effects } from '../support.ts';
import { type AuthorizedLog, authorizeLog } from './authorized-log.ts';
import { contentIn } from './database-content.ts';
import { type Draw, drawFrom } from './draw.ts';
import { drawLog, withSessions } from './hostile-log.ts';
import { applyNaively } from './naive-loop.ts';
import { applyRandomSchedule, drawBatches } from './random-schedule.ts';
import type { Victims } from './victims.ts';
import { drawWideLog } from './wide-log.ts';

/** The result of one seed. */
export interface SeedResult {
  readonly entries: number;
  readonly refused: number;
  /** What differed, or undefined. */
  readonly difference: string | undefined;
  /** The naive loop diverged between two batchings of this log. */
  readonly naiveDiffers: boolean;
}

/** The first line in which two contents differ. */
const firstDifference = (name: string, left: string, right: string): string | undefined => {
  if (left === right) return undefined;
  const [a, b] = [left.split('\n'), right.split('\n')];
  const at = a.findIndex((line, number) => line !== b[number]);
  const [leftLine = '(nothing)', rightLine = '(nothing)'] = [a[at], b[at]];
  let from = 0;
  while (from < leftLine.length && leftLine[from] === rightLine[from]) from += 1;
  const start = Math.max(0, from - 60);
  const table = leftLine.slice(0, leftLine.indexOf(' '));
  return `${name}, ${table}: ${leftLine.slice(start, from + 60)}\n  instead of ${rightLine.slice(start, from + 60)}`;
};

/** An outcome as a client sees it, without its duration. */
const describeOutcome = (outcome: Outcome): string => {
  return outcome.kind === 'results'
    ? `${Buffer.from(outcome.json).toString()} ${outcome.error}`
    : outcome.kind;
};

const outcomesDiffer = (
  log: AuthorizedLog,
  outcomes: ReadonlyMap<number, Outcome>,
): string | undefined => {
  for (const [index, outcome] of outcomes) {
    const expected = log.outcomes.get(index);
    // Only the leader returns rows for keyed reads, so the stored results are compared instead.
    const entry = log.entries[index - 1];
    if (expected === undefined || (entry && decodeProposal(entry.data).execution?.stored)) continue;
    const difference = firstDifference(
      `outcome ${index}`,
      describeOutcome(expected),
      describeOutcome(outcome),
    );
    if (difference !== undefined) return difference;
  }
  return undefined;
};

const naiveDiffers = (log: AuthorizedLog, draw: Draw): boolean => {
  const singleEntryEnds = new Set(log.entries.map(({ index }) => index));
  const batchEnds = new Set(drawBatches(draw, log.entries.length).map(({ through }) => through));
  return applyNaively(log, singleEntryEnds) !== applyNaively(log, batchEnds);
};

/** Applies the log on one writer, one entry per batch. */
const applyCaptured = (directory: string, { foreignKeys, entries }: AuthorizedLog): void => {
  const writer = openWriter({
    dataDirectory: directory,
    foreignKeys,
    changes: captureSettings,
    ...effects,
  });
  try {
    for (const entry of entries) writer.apply([entry]);
  } finally {
    writer.close();
  }
};

/**
 * Runs one seed. Without `victims`, the killed variant is skipped. `keyed` adds idempotency keys.
 * `captured` enables capture in all variants but the reference, and compares the events. `wide`
 * uses a wide range of SQL instead of hostile schemas.
 */
export const runSeed = async (
  seed: number,
  options: {
    readonly victims?: Victims;
    readonly naive?: boolean;
    readonly keyed?: boolean;
    readonly captured?: boolean;
    readonly wide?: boolean;
    readonly sessions?: boolean;
  } = {},
): Promise<SeedResult> => {
  const draw = drawFrom(seed);
  const parent = mkdtempSync(join(tmpdir(), 'stockade-invariance-'));
  const directory = (name: string): string => join(parent, name);
  const plain = options.wide === true ? drawWideLog(draw) : drawLog(draw);
  const generatedLog = options.sessions === true ? withSessions(draw, plain) : plain;
  try {
    const log = authorizeLog(directory('alone'), generatedLog, options.keyed);
    const expected = contentIn(directory('alone'));
    const captured = options.captured === true;
    const outcomes = applyRandomSchedule(
      directory('batches'),
      log,
      draw,
      captured ? captureSettings : undefined,
    );
    let difference =
      firstDifference('batches', expected, contentIn(directory('batches'))) ??
      outcomesDiffer(log, outcomes);
    if (options.victims !== undefined) {
      await options.victims.apply(directory('killed'), log, draw, captured);
      difference ??= firstDifference('killed', expected, contentIn(directory('killed')));
    }
    if (captured) {
      applyCaptured(directory('captured'), log);
      const events = eventsIn(directory('captured'));
      difference ??= firstDifference('captured', expected, contentIn(directory('captured')));
      difference ??= firstDifference('events in batches', events, eventsIn(directory('batches')));
      if (options.victims !== undefined) {
        difference ??= firstDifference('events, killed', events, eventsIn(directory('killed')));
      }
    }
    return {
      entries: log.entries.length,
      refused: log.refused,
      difference,
      naiveDiffers: options.naive === true && naiveDiffers(log, draw),
    };
  } finally {
    rmSync(parent, { recursive: true, force: true });
  }
};

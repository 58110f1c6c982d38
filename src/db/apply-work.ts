// A committed entry, decoded and taken apart: what there is to do, before any of it is done.

import type { Command, Statement } from '#command/command.ts';
import { decodeCommand } from '#command/command-codec.ts';
import { faithfulLevel, featureLevel, firstLevel } from '#command/feature-level.ts';
import type { Proposal } from '#command/proposal.ts';
import { brokenMessage } from '#command/wire.ts';
import { invariant } from '#invariant.ts';
import { recordedError, touchesSchema } from './statement-text.ts';
import type { CachedText, TextCache } from './text-cache.ts';

/** The smallest step of a command: one statement of one text. */
export interface Unit {
  readonly cached: CachedText;
  /** Number of the piece within its text; -1 for a text without any. */
  readonly at: number;
  /** The request's statement it belongs to; several units when its text holds several. */
  readonly statement: Statement;
  /** Parameters that earlier pieces of the same text use up. */
  readonly taken: number;
  /** Its number in the command, from 0. */
  readonly number: number;
  /** Its outcome is the result of the statement. */
  readonly last: boolean;
}

/** A command to apply. */
export interface CommandWork {
  /** Log time of the entry. */
  readonly timeMs: number;
  /** What time and randomness are in its statements: an interactive transaction has its own. */
  readonly functionsOf: { readonly timeMs: number; readonly seed: Uint8Array };
  /** See feature-level.ts. */
  readonly level: number;
  /** Its texts call `last_insert_rowid()` or `changes()`, and its level has them kept. */
  readonly asksForCounters: boolean;
  readonly command: Command;
  readonly units: readonly Unit[];
  /** It may end or fail the transaction around it, whatever the schema. */
  readonly solo: boolean;
  /** It may change the schema or the statistics. */
  readonly touchesSchema: boolean;
}

const addUnits = (units: Unit[], cached: CachedText, statement: Statement): void => {
  if (cached.pieces.length === 0) {
    units.push({ cached, at: -1, statement, taken: 0, number: units.length, last: true });
    return;
  }
  let taken = 0;
  for (let at = 0; at < cached.pieces.length; at++) {
    const last = at === cached.pieces.length - 1;
    units.push({ cached, at, statement, taken, number: units.length, last });
    taken += cached.pieces[at]?.parameters.length ?? 0;
  }
};

const unitsOf = (command: Command, texts: readonly CachedText[]): readonly Unit[] => {
  const units: Unit[] = [];
  for (const statement of command.statements) {
    const cached = texts[statement.text];
    invariant(cached !== undefined, 'a statement names a text of its command');
    // An empty text is no statement at all: it has no result either.
    if (command.texts[statement.text] !== '') addUnits(units, cached, statement);
  }
  return units;
};

const restNotRun = recordedError(
  'an operator neutralized the rest of this request: nothing from here on was applied',
);

/** What is kept runs as it did in the whole command: some replica has it committed. */
const cut = (units: readonly Unit[], at: number, cache: TextCache): readonly Unit[] => {
  const kept = units.slice(0, at);
  addUnits(kept, cache.get(restNotRun), { text: 0, positional: [], named: [] });
  return kept;
};

/** Its feature level. @throws CodedError `bad_request` for one that this version does not know */
export const knownLevelOf = ({ featureLevel: level = firstLevel }: Proposal): number => {
  if (level <= featureLevel) return level;
  throw brokenMessage(`an entry of feature level ${level}, this version knows ${featureLevel}`);
};

/** Decodes a proposed command. @throws CodedError `bad_request` for broken bytes */
export const commandWork = (proposal: Proposal, cache: TextCache): CommandWork => {
  const { timeMs, seed, command: bytes } = proposal;
  const level = knownLevelOf(proposal);
  const command = decodeCommand(bytes);
  const texts = command.texts.map((text) => cache.get(text));
  const schema = texts.some(({ pieces }) => pieces.some(touchesSchema));
  const units = unitsOf(command, texts);
  return {
    timeMs,
    functionsOf: command.interactive ?? { timeMs, seed },
    level,
    asksForCounters: level >= faithfulLevel && texts.some((text) => text.asksForCounters),
    command,
    units: command.cutAt === undefined ? units : cut(units, command.cutAt, cache),
    solo:
      schema ||
      command.changesSchema ||
      command.withoutForeignKeys === true ||
      texts.some(({ solo }) => solo),
    touchesSchema: schema,
  };
};

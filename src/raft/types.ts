// Who takes part in consensus. The core knows a participant by name only; which certificate, key
// and disk belong to the name is decided outside.
import { invariant } from '#invariant.ts';

declare const brand: unique symbol;

/** A participant's name, not empty. Made by {@link nodeId} only. */
export type NodeId = string & { readonly [brand]: 'NodeId' };

/** The brand's one constructor. */
export const nodeId = (value: string): NodeId => {
  invariant(value.length > 0, 'a node id is not empty');
  return value as NodeId;
};

// A term of leadership (dissertation 3.3): terms number the elections. 0 is "before the first
// election".


/** A whole number from 0 to 2^53 - 1. Made by {@link term} only. */
export type Term = number & { readonly [brand]: 'Term' };

/** The brand's one constructor; a number that is no term is a broken invariant. */
export const term = (value: number): Term => {
  invariant(Number.isSafeInteger(value) && value >= 0, 'a term is a whole number from 0');
  return value as Term;
};

/** Before the first election. */
export const termZero = term(0);

// A position in the replicated log. The first entry has index 1; 0 is "before the first".


/** A whole number from 0 to 2^53 - 1. Made by {@link logIndex} only. */
export type LogIndex = number & { readonly [brand]: 'LogIndex' };

/** The brand's one constructor; a number that is no index is a broken invariant. */
export const logIndex = (value: number): LogIndex => {
  invariant(Number.isSafeInteger(value) && value >= 0, 'a log index is a whole number from 0');
  return value as LogIndex;
};

/** The index before the first entry. */
export const indexZero = logIndex(0);

/** The index that is `by` further on (or back, when `by` is negative). */
export const indexAfter = (index: LogIndex, by = 1): LogIndex => logIndex(index + by);

/** The smaller of two indexes. */
export const earlierOf = (a: LogIndex, b: LogIndex): LogIndex => logIndex(Math.min(a, b));

/** The greater of two indexes. */
export const laterOf = (a: LogIndex, b: LogIndex): LogIndex => logIndex(Math.max(a, b));

// One entry of the replicated log. The core never looks into `data` of a command; it reads
// `configuration` entries, and `barrier` entries change nothing (a new leader's first entry, strong
// reads).

/** What an entry is for. */
export type EntryKind = 'command' | 'configuration' | 'barrier';

/** A log entry; `data` is owned by the entry and never changed. */
export interface Entry {
  readonly index: LogIndex;
  readonly term: Term;
  readonly kind: EntryKind;
  readonly data: Uint8Array;
}

// What must be on disk before a node says anything that depends on it (dissertation 3.8).

/**
 * `term` and `votedFor` are binding: no message that rests on them leaves before they are durable.
 * `commitIndex` is a hint that saves time after a restart; it may lag behind.
 */
export interface HardState {
  readonly term: Term;
  readonly votedFor: NodeId | undefined;
  readonly commitIndex: LogIndex;
}

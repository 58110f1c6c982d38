// The basic Raft types: node ids, terms, log indexes, entries and hard state.
import { invariant } from '#base/invariant.ts';

declare const brand: unique symbol;

/** A node's non-empty name. Created by {@link nodeId} only. */
export type NodeId = string & { readonly [brand]: 'NodeId' };

/** Asserts that `value` is a valid node id. */
export const nodeId = (value: string): NodeId => {
  invariant(value.length > 0, 'a node id is not empty');
  return value as NodeId;
};

/** An election term (dissertation 3.3), from 0 to 2^53 - 1. */
export type Term = number & { readonly [brand]: 'Term' };

/** Asserts that `value` is a valid term. */
export const term = (value: number): Term => {
  invariant(Number.isSafeInteger(value) && value >= 0, 'a term is a non-negative integer');
  return value as Term;
};

/** Before the first election. */
export const termZero = term(0);

/** A position in the log, up to 2^53 - 1. The first entry has index 1. */
export type LogIndex = number & { readonly [brand]: 'LogIndex' };

/** Asserts that `value` is a valid log index. */
export const logIndex = (value: number): LogIndex => {
  invariant(Number.isSafeInteger(value) && value >= 0, 'a log index is a non-negative integer');
  return value as LogIndex;
};

/** The index before the first entry. */
export const indexZero = logIndex(0);

/** Adds `by`, which may be negative, to an index. */
export const indexAfter = (index: LogIndex, by = 1): LogIndex => logIndex(index + by);

/** The smaller of two indexes. */
export const minIndex = (a: LogIndex, b: LogIndex): LogIndex => logIndex(Math.min(a, b));

/** The greater of two indexes. */
export const maxIndex = (a: LogIndex, b: LogIndex): LogIndex => logIndex(Math.max(a, b));

/** Commands are opaque to the core. Barriers are no-ops, used by new leaders and strong reads. */
export type EntryKind = 'command' | 'configuration' | 'barrier';

/** A log entry; `data` is owned by the entry and never changed. */
export interface Entry {
  readonly index: LogIndex;
  readonly term: Term;
  readonly kind: EntryKind;
  readonly data: Uint8Array;
}

/**
 * Persistent state (dissertation 3.8). `term` and `votedFor` must be durable before a message that
 * depends on them is sent. `commitIndex` only speeds up a restart and may lag.
 */
export interface HardState {
  readonly term: Term;
  readonly votedFor: NodeId | undefined;
  readonly commitIndex: LogIndex;
}

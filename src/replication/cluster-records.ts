// Tracks the committed cluster record and every later one in the log. Membership follows the latest
// record (Raft dissertation, 4.1) and reverts if its entry is truncated. Access denial follows only
// the committed record: an uncommitted removal must not disconnect the leader that will truncate
// it.

import { invariant } from '#base/invariant.ts';
import { decodeClusterRecord } from '#protocol/cluster-record-codec.ts';
import { decodeConfiguration } from '#protocol/configuration-codec.ts';
import { type ClusterRecord, noClusterRecord } from '#protocol/member.ts';
import type { Entry, LogIndex, Term } from '#raft/types.ts';

/** A cluster record and the position of its entry. */
export interface LoggedRecord {
  readonly index: LogIndex;
  /** The entry's term. Undefined for the first record, which is committed. */
  readonly term: Term | undefined;
  readonly record: ClusterRecord;
}

/** Records from the committed one to the latest in the log, oldest first. */
export class ClusterRecords {
  #records: LoggedRecord[];

  /** @param encoded the committed record at `index`; empty if there is none */
  constructor(index: LogIndex, encoded: Uint8Array) {
    const record = encoded.length === 0 ? noClusterRecord : decodeClusterRecord(encoded);
    this.#records = [{ index, term: undefined, record }];
  }

  /** The newest record in the log, committed or not. */
  get latest(): LoggedRecord {
    return this.#at(-1);
  }

  /** The newest record known to be committed. */
  get committed(): LoggedRecord {
    return this.#at(0);
  }

  /** The term of a configuration entry at or after the committed one. */
  termAt(index: LogIndex): Term | undefined {
    return this.#records.find((entry) => entry.index === index)?.term;
  }

  /** Call with entries as they are appended. Returns whether the latest record changed. */
  appended(entries: readonly Entry[]): boolean {
    const [first] = entries;
    if (first === undefined) return false;
    const previous = this.latest;
    // New entries replace the log from their first index on, so the records there are gone. Raft
    // never replaces the committed one.
    while (this.latest.index >= first.index && this.#records.length > 1) this.#records.pop();
    for (const entry of entries) if (entry.kind === 'configuration') this.#add(entry);
    return this.latest !== previous;
  }

  /** Advances the commit index. Returns whether the committed record changed. */
  committedTo(index: LogIndex): boolean {
    const position = this.#records.findLastIndex((entry) => entry.index <= index);
    if (position <= 0) return false;
    this.#records.splice(0, position);
    return true;
  }

  #add({ index, term, data }: Entry): void {
    const { context } = decodeConfiguration(data);
    // An entry that only leaves a joint configuration carries no record.
    const record = context.length === 0 ? this.latest.record : decodeClusterRecord(context);
    this.#records.push({ index, term, record });
  }

  #at(position: number): LoggedRecord {
    const entry = this.#records.at(position);
    invariant(entry !== undefined, 'at least one cluster record must exist');
    return entry;
  }
}

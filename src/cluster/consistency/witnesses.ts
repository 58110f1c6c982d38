// Tracks which replicas are copies of each other. A snapshot has any damage that its sender has, so
// the two count as one witness until a later content check finds all voters equal. Both ends record
// a snapshot before it is sent, and each leader exchanges the records with all members.

import { EventEmitter } from 'node:events';
import { join } from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import { readStart } from '#base/io/file-system.ts';
import { type FileEffects, writeFileAtomically } from '#base/io/write-file-atomically.ts';
import { parseMessage } from '#base/json/schema.ts';
import type { Logger } from '#base/telemetry/logger.ts';
import type { Members } from '#cluster/membership/members.ts';
import { type PeerCalls, peerCalls } from '#cluster/peers/peer-calls.ts';
import {
  recordsMax,
  type WitnessRecords,
  witnessRecordsSchema,
} from '#cluster/peers/witness-message.ts';
import { receivedAt } from '#db/storage/generations.ts';
import type { Raft } from '#raft/raft.ts';
import { nodeId } from '#raft/types.ts';
import type { Transport } from '#replication/transport/transport.ts';
import { callTimeoutMs } from './limits.ts';

export interface WitnessesOptions {
  readonly self: string;
  readonly directory: string;
  readonly raft: Pick<Raft, 'softState' | 'commitIndex'>;
  readonly members: Pick<Members, 'all'>;
  readonly transport: Pick<Transport, 'isUp'>;
  readonly calls: Pick<PeerCalls, 'serve' | 'tryCall'>;
  readonly effects: FileEffects;
  readonly log: Pick<Logger, 'error'>;
}

const fileName = 'witnesses.json';
const fileBytesMax = 1024 * 1024;
const noRecords: WitnessRecords = {
  confirmedIndex: 0,
  copies: [],
  diverged: [],
  finding: { index: 0, text: '' },
};
/** The sender of a snapshot without a record, as in a data directory of 1.4 or earlier. */
const unknownSender = '';

/** Emits `diverged` when that list has changed. */
export class Witnesses extends EventEmitter<{ diverged: [] }> {
  readonly #options: WitnessesOptions;
  #records: WitnessRecords;
  #file: 'saved' | 'unsaved' | 'failing' = 'saved';
  /** On the leader: the term in which each member last answered, and the records that it got. */
  readonly #exchanged = new Map<string, { term: number; records: WitnessRecords }>();
  readonly #exchanges = new Map<string, Promise<void>>();

  constructor(options: WitnessesOptions) {
    super();
    const { self, directory, raft, calls, effects } = options;
    this.#options = options;
    this.#records = readRecords(options);
    const index = receivedAt(directory, effects.files);
    if (index !== undefined && !this.#records.copies.some((c) => c.to === self && c.index >= index))
      this.recordCopy(unknownSender, self, index);
    calls.serve(peerCalls.exchangeWitnesses, (records, from) => {
      // Until this node knows the new leader, it could still accept a snapshot of the previous one.
      if (raft.softState.leader !== nodeId(from)) return null;
      this.#merge(records);
      return this.#records;
    });
  }

  /** The nodes that were quarantined, each with the last entry at which its data may be wrong. */
  get diverged(): WitnessRecords['diverged'] {
    return this.#records.diverged;
  }

  /** What the last content check has found, under any leader. Empty if nothing. */
  get finding(): string {
    return this.#records.finding.text;
  }

  /** It replaces any earlier finding, even if a recovery has since shortened the log. */
  recordFinding(text: string, index: number): void {
    const last = this.#records.finding;
    if (text === last.text) return;
    this.#merge({ ...noRecords, finding: { index: Math.max(index, last.index + 1), text } });
  }

  /** Call it before the transfer of a snapshot that ends at `index`. */
  recordCopy(from: string, to: string, index: number): void {
    this.#merge({ ...noRecords, copies: [{ from, to, index }] });
  }

  recordDiverged(name: string, index: number): void {
    this.#merge({ ...noRecords, diverged: [{ name, index }] });
  }

  /** A content check has found all voters equal at `index`. */
  confirm(index: number): void {
    if (this.#records.copies.length > 0) this.#merge({ ...noRecords, confirmedIndex: index });
  }

  /** The entry after which a content check would give these voters more witnesses, if any. */
  unconfirmedIndex(voters: readonly string[]): number | undefined {
    const { copies } = this.#records;
    if (copies.length === 0 || voters.length === 1) return undefined;
    const traced = voters.filter((name) => this.#hasKnownOrigin(name));
    if (this.#count(traced) === voters.length) return undefined;
    return Math.max(...copies.map(({ index }) => index));
  }

  /**
   * On the leader: whether the voters of `side` are more witnesses than `others`. A node that has
   * not said where its data came from may be a copy of any other, and adds nothing to `side`.
   */
  outnumber(side: readonly string[], others: readonly string[]): boolean {
    const traced = side.filter((name) => this.#hasAnswered(name) && this.#hasKnownOrigin(name));
    return others.length === 0 || this.#count(traced) > this.#count(others);
  }

  /** Call it once a second. */
  tick(): void {
    this.#save();
    if (this.#options.raft.softState.role === 'leader') void this.exchange();
  }

  /** On the leader: exchanges the records with each connected member that lacks them. */
  async exchange(): Promise<void> {
    const { self, members, transport } = this.#options;
    for (const { name, readReplica } of members.all) {
      if (name === self || this.#exchanges.has(name) || !transport.isUp(name)) continue;
      if (this.#hasAnswered(name) && this.#exchanged.get(name)?.records === this.#records) continue;
      // A read replica could claim that copies were confirmed.
      if (readReplica === true) continue;
      const exchange = this.#exchangeWith(name).finally(() => this.#exchanges.delete(name));
      this.#exchanges.set(name, exchange);
    }
    await Promise.all(this.#exchanges.values());
  }

  async #exchangeWith(name: string): Promise<void> {
    const { raft, calls } = this.#options;
    const [{ term }, records] = [raft.softState, this.#records];
    const reply = await calls.tryCall(name, peerCalls.exchangeWitnesses, records, callTimeoutMs);
    if (reply === undefined || reply === null) return;
    this.#merge(reply);
    this.#exchanged.set(name, { term, records });
  }

  #hasAnswered(name: string): boolean {
    const { self, raft } = this.#options;
    return name === self || this.#exchanged.get(name)?.term === raft.softState.term;
  }

  #hasKnownOrigin(name: string): boolean {
    return !this.#records.copies.some(({ from, to }) => from === unknownSender && to === name);
  }

  /** Nodes that a chain of snapshots connects count once, also if a link has left the cluster. */
  #count(names: readonly string[]): number {
    const parents = new Map<string, string>();
    const rootOf = (name: string): string => {
      const parent = parents.get(name);
      return parent === undefined ? name : rootOf(parent);
    };
    for (const { from, to } of this.#records.copies) {
      const [sender, receiver] = [rootOf(from), rootOf(to)];
      if (from !== unknownSender && sender !== receiver) parents.set(receiver, sender);
    }
    return new Set(names.map(rootOf)).size;
  }

  /** The result does not depend on the order of merges, so all members converge. */
  #merge(other: WitnessRecords): void {
    const own = this.#records;
    // After a recovery of the quorum, the log could continue before a check that this node lacks.
    const knownIndex = Math.min(other.confirmedIndex, this.#options.raft.commitIndex);
    const confirmedIndex = Math.max(own.confirmedIndex, knownIndex);
    const copies = [...own.copies, ...other.copies].filter(({ index }) => index >= confirmedIndex);
    const merged = {
      confirmedIndex,
      copies: newestBy(copies, ({ from, to }) => `${from} ${to}`),
      diverged: newestBy([...own.diverged, ...other.diverged], ({ name }) => name),
      finding: other.finding.index > own.finding.index ? other.finding : own.finding,
    };
    if (isDeepStrictEqual(merged, own)) return;
    this.#records = merged;
    if (this.#file === 'saved') this.#file = 'unsaved';
    this.#save();
    if (!isDeepStrictEqual(merged.diverged, own.diverged)) this.emit('diverged');
  }

  /** A full disk must not stop a snapshot. The other end has the record too, and `tick` retries. */
  #save(): void {
    const { directory, effects, log } = this.#options;
    if (this.#file === 'saved') return;
    try {
      const content = Buffer.from(`${JSON.stringify(this.#records)}\n`);
      writeFileAtomically({ path: join(directory, fileName), content }, effects);
      this.#file = 'saved';
    } catch (error) {
      if (this.#file !== 'failing') log.error({ err: error }, `cannot write ${fileName}`);
      this.#file = 'failing';
    }
  }
}

/** The newest record for each key, oldest first. */
const newestBy = <Item extends { readonly index: number }>(
  items: readonly Item[],
  keyOf: (item: Item) => string,
): readonly Item[] => {
  const byAge = (a: Item, b: Item): number => a.index - b.index || (keyOf(a) < keyOf(b) ? -1 : 1);
  const newest = new Map(items.toSorted(byAge).map((item) => [keyOf(item), item]));
  return [...newest.values()].sort(byAge).slice(-recordsMax);
};

/** A missing or malformed file has no records. The next leader brings them back. */
const readRecords = ({ directory, effects: { files } }: WitnessesOptions): WitnessRecords => {
  const path = join(directory, fileName);
  if (files.status(path) === undefined) return noRecords;
  const text = readStart(path, fileBytesMax, files).toString();
  return parseMessage(witnessRecordsSchema, text) ?? noRecords;
};

// The writer's transaction, and the log position that is stored with it. No transaction begins
// unless the database is where this writer left it, and none commits without its position.

import type { Engine } from '#db/sqlite/connection.ts';
import { OutcomeChain } from '#db/storage/outcome-chain.ts';
import type { Position, PositionStore } from '#db/storage/position.ts';
import { invariant } from '#invariant.ts';
import { EndedTransactions } from './ended-transactions.ts';
import { KeptOutcomes } from './idempotency.ts';
import { Transactions } from './transactions.ts';
import type { CommittedEntry } from './writer.ts';

/** Where an entry is in the log. */
export type EntryPlace = Pick<CommittedEntry, 'index' | 'term'>;

/** The transaction state of one writer. */
export class Ledger {
  readonly store: PositionStore;
  readonly transactions: Transactions;
  readonly kept: KeptOutcomes;
  readonly ended: EndedTransactions;
  /** The outcomes of the current entry. */
  chain = new OutcomeChain();
  readonly #epoch: number;
  #committed: Position;
  #position: Position;

  constructor(engine: Engine, store: PositionStore, epoch: number) {
    this.store = store;
    this.transactions = new Transactions(engine);
    this.kept = new KeptOutcomes(engine, store);
    this.ended = new EndedTransactions(engine, store);
    this.#epoch = epoch;
    this.#committed = store.read();
    this.#position = this.#committed;
  }

  /** The position within the open transaction. */
  get position(): Position {
    return this.#position;
  }

  get committed(): Position {
    return this.#committed;
  }

  get begun(): boolean {
    return this.transactions.open;
  }

  /** @throws MachineError; InvariantError if another writer has taken this file over */
  begin(): void {
    this.transactions.begin();
    const fence = this.store.readFence();
    invariant(
      fence.index === this.#committed.index && fence.epoch === this.#epoch,
      'the database stands where this writer left it',
    );
  }

  /** Advances within the open transaction. */
  moveTo(position: Position): void {
    this.#position = position;
  }

  /** Stores the position and commits. Returns false if that had to be forced past a foreign key. */
  commit(): boolean {
    this.store.write(this.#position);
    const isClean = this.transactions.commit();
    this.#committed = this.#position;
    return isClean;
  }

  rollback(): void {
    this.transactions.rollback();
    this.#position = this.#committed;
  }

  /** Makes `entry` the current one, with the outcomes that it has so far. */
  startEntry(entry: EntryPlace, chain = new OutcomeChain()): void {
    invariant(entry.index === this.#position.index + 1, 'entries are applied in order');
    this.chain = chain;
  }

  /** The position after the current entry. */
  after({ index, term }: EntryPlace, timeMs: number, schemaChanged: boolean): Position {
    return {
      index,
      term,
      timeMs,
      schemaIndex: schemaChanged ? index : this.#position.schemaIndex,
      chain: this.chain.link(this.#position.chain, index),
    };
  }
}

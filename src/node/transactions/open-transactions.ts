// The interactive transactions that are open at this node, which leads: opened, run step by step,
// committed, rolled back, forgotten. Another leader knows none of them; a commit that is sent again
// is answered from the database, by whichever leader.
import { decodeCommand } from '#command/command-codec.ts';
import type { TrialResult } from '#db/try-transaction.ts';
import type { BackendRefusal, BackendTransaction, TransactionReply } from '#http/backend.ts';
import { unreachable } from '#invariant.ts';
import { exclusiveConflictsMin, transactionTurnMs } from '#limits.ts';
import type { Logger } from '#node/logger.ts';
import type { Penalties } from '#node/penalties.ts';
import { refused } from '#node/proposals.ts';
import { type CommitContext, type CommitEnd, Commits } from './commits.ts';
import { Exclusion } from './exclusion.ts';
import { HeldTransactions } from './held-transactions.ts';
import {
  conflict,
  noSuch,
  noTurn,
  punished,
  tooExpensive,
  tooOld,
  troubled,
  underWay,
  writerGone,
} from './refusals.ts';
import { boundOf } from './step-bounds.ts';
import type { Step, Transaction } from './transaction.ts';
import { runTrial, type TrialEnd } from './trials.ts';
import { type Turn, WriterTurns } from './writer-turns.ts';

/** What transactions need of the node. */
export interface TransactionsContext extends CommitContext {
  /** Why nothing is taken now, of a node that leads. */
  readonly closed: () => BackendRefusal | undefined;
  /** A member whose version cannot read commits of transactions, if one is in reach. */
  readonly findOlder: () => Promise<string | undefined>;
  /** The time of the log now, milliseconds since 1970. */
  readonly logTimeMs: () => number;
  readonly random: (bytes: number) => Uint8Array;
  readonly penalties: Penalties;
  readonly log: Logger;
}

type Done = (reply: TransactionReply) => void;
type Request<Kind extends BackendTransaction['kind']> = Omit<
  Extract<BackendTransaction, { kind: Kind }>,
  'deadlineMs'
>;

/** What of a step crosses to the node. */
export type TransactionStep = { readonly user: string } & (
  | Request<'open'>
  | Request<'run'>
  | Request<'commit'>
  | Request<'rollback'>
);

const idBytes = 16;
const seedBytes = 16;

/** All of them. */
export class OpenTransactions {
  readonly #context: TransactionsContext;
  readonly #held: HeldTransactions;
  readonly #turns: WriterTurns;
  readonly #commits: Commits;
  readonly #exclusion: Exclusion;

  constructor(context: TransactionsContext) {
    this.#context = context;
    this.#turns = new WriterTurns(context.now);
    this.#commits = new Commits(context);
    const { now } = context;
    this.#held = new HeldTransactions(now, (transaction) => this.#exclusion.end(transaction));
    this.#exclusion = new Exclusion({
      turns: this.#turns,
      commits: this.#commits,
      now,
      expire: (transaction) => this.#held.end(transaction, 'expired'),
    });
  }

  /** Open now. */
  get size(): number {
    return this.#held.size;
  }

  /** How many ended here, and how. */
  get ended(): HeldTransactions['ended'] {
    return this.#held.ended;
  }

  /** Turns during which nobody else wrote. */
  get exclusive(): number {
    return this.#exclusion.granted;
  }

  /** Does a step; `done` is called once. */
  transact(step: TransactionStep, done: Done): void {
    const closed = this.#closed;
    if (closed !== undefined) {
      done(closed);
      return;
    }
    switch (step.kind) {
      case 'open':
        void this.#openOnce(step, done);
        return;
      case 'run':
        this.#run(step, done);
        return;
      case 'commit':
        this.#commit(step, done);
        return;
      case 'rollback':
        this.#rollBack(step, done);
        return;
      default:
        unreachable(step);
    }
  }

  /**
   * For rehearsals, one at a time. `stands`: all of the log is applied, and neither a write nor a
   * commit is proposed until `release`, which is to be called in either case.
   */
  standStill(use: (stands: boolean, release: () => void) => void): void {
    this.#turns.takeFirst((over) => {
      const release = (): void => {
        this.#commits.release();
        over(0);
      };
      if (this.#context.leadsIn() === undefined) use(false, () => over(0));
      else this.#commits.hold((refusal) => use(refusal === undefined, release), transactionTurnMs);
    });
  }

  /** Entries were applied here. */
  applied(): void {
    this.#commits.applied();
  }

  /** Ends what these users have open, but for commits that are under way. */
  endThoseOf(users: readonly string[]): void {
    this.#held.endThoseOf(users);
  }

  /** This node does not lead any more: it holds no transaction. */
  deposed(): void {
    this.#held.clear();
    this.#commits.deposed();
    this.#exclusion.deposed();
  }

  /** The node stops. */
  stop(): void {
    this.#turns.stop();
    this.deposed();
  }

  get #closed(): BackendRefusal | undefined {
    const { leadsIn, closed } = this.#context;
    if (leadsIn() === undefined) return refused('not_leader', 'this node does not lead');
    return closed();
  }

  async #openOnce({ user, after }: Request<'open'> & { user: string }, done: Done): Promise<void> {
    const older = await this.#context.findOlder();
    if (older !== undefined) {
      done(tooOld(older));
      return;
    }
    const conflicts = this.#held.conflictsOf(after, user);
    const open = (exclusive: boolean): Transaction | undefined => {
      const refusal = this.#closed ?? this.#held.fullFor(user);
      if (refusal !== undefined) {
        done(refusal);
        return undefined;
      }
      const transaction = this.#openOne(user, conflicts);
      done({ kind: 'opened', id: transaction.opening.id, exclusive });
      return transaction;
    };
    if (conflicts < exclusiveConflictsMin) open(false);
    else this.#exclusion.begin(user, open);
  }

  #openOne(user: string, conflicts: number): Transaction {
    const { random, logTimeMs, now, featureLevel } = this.#context;
    const timeMs = logTimeMs();
    const id = `${timeMs.toString(36)}-${Buffer.from(random(idBytes)).toString('hex')}`;
    const opening = { id, user, openedMs: now(), timeMs, seed: random(seedBytes), conflicts };
    return this.#held.open({ ...opening, featureLevel: featureLevel() });
  }

  #rollBack({ id, user }: Request<'rollback'>, done: Done): void {
    const transaction = this.#held.find(id, user);
    if (transaction === undefined) done(noSuch);
    else if (transaction.busy === 'commit') done(underWay);
    else {
      this.#held.end(transaction, 'rolled_back');
      done({ kind: 'rolled-back' });
    }
  }

  #run({ id, user, command: bytes, render }: Request<'run'>, done: Done): void {
    const transaction = this.#held.find(id, user);
    if (transaction === undefined) {
      done(noSuch);
      return;
    }
    const step: Step = { command: decodeCommand(bytes), bytes: bytes.length, render };
    const refusal = this.#refusalOf(transaction, step);
    if (refusal !== undefined) {
      done(refusal);
      return;
    }
    const { schemaIndex = step.command.schemaIndex } = transaction;
    if (step.command.schemaIndex < schemaIndex) {
      done({ kind: 'schema-changed', schemaIndex });
      return;
    }
    if (step.command.schemaIndex > schemaIndex) {
      this.#conflict(transaction, done);
      return;
    }
    transaction.busy = 'run';
    transaction.pendingBytes = step.bytes;
    this.#takeTurn(transaction, done, (over) => {
      const { writer, now } = this.#context;
      const penalty = this.#penaltyOf(user);
      if (penalty !== undefined) {
        // Another step of this user was killed while this one waited.
        this.#idle(transaction);
        done(penalty);
        over(0);
        return;
      }
      const sinceMs = now();
      const trial = transaction.trialOf(step);
      // This loop's own work counts as the writer's does: a large transaction is written anew for
      // each of its steps.
      const madeMs = now() - sinceMs;
      runTrial(writer(), trial, now, (end) => {
        this.#idle(transaction);
        transaction.writerMs += end.ms;
        this.#ran(transaction, step, end, done);
        over(madeMs + end.ms);
      });
    });
  }

  /** Waits for a turn of a transaction that is busy from now on; or says why it gets none. */
  #takeTurn(transaction: Transaction, done: Done, run: Turn['run']): void {
    const { now } = this.#context;
    const sinceMs = now();
    const giveUp = (): void => {
      this.#idle(transaction);
      done(noTurn);
    };
    const took = this.#turns.take({
      exclusive: this.#exclusion.isFor(transaction),
      run: (over) => {
        if (this.#held.has(transaction) && now() - sinceMs <= transactionTurnMs) {
          run(over);
          return;
        }
        // It was rolled back, or this node was deposed; or its client does not wait any longer.
        if (this.#held.has(transaction)) giveUp();
        else done(noSuch);
        over(0);
      },
    });
    if (!took) giveUp();
  }

  #idle(transaction: Transaction): void {
    transaction.busy = 'no';
    transaction.pendingBytes = 0;
    transaction.lastMs = this.#context.now();
    this.#exclusion.rests(transaction);
  }

  /** A user of whom a statement was killed waits. */
  #penaltyOf(user: string): BackendRefusal | undefined {
    const seconds = this.#context.penalties.secondsLeft(user);
    return seconds === 0 ? undefined : punished(seconds);
  }

  /** Why a step is not run. */
  #refusalOf(transaction: Transaction, step: Step): BackendRefusal | undefined {
    if (transaction.busy !== 'no') return underWay;
    const penalty = this.#penaltyOf(transaction.opening.user);
    if (penalty !== undefined) return penalty;
    return boundOf(transaction, step, this.#held.bytes);
  }

  #ran(transaction: Transaction, step: Step, end: TrialEnd, done: Done): void {
    // Whoever rolls back meanwhile has cost the writer all the same.
    if (end.kind === 'overdue') done(this.#killed(transaction));
    else if (!this.#held.has(transaction)) done(noSuch);
    else if (end.kind === 'result') this.#resulted(transaction, step, end.result, done);
    else done(writerGone);
  }

  #resulted(transaction: Transaction, step: Step, result: TrialResult, done: Done): void {
    switch (result.kind) {
      case 'ran':
        transaction.saw(step, result);
        done({ kind: 'ran', json: result.json });
        return;
      case 'differs':
        this.#conflict(transaction, done);
        return;
      case 'schema-changed':
        if (transaction.schemaIndex === undefined) done(result);
        else this.#conflict(transaction, done);
        return;
      case 'trouble':
        done(troubled(result.reason));
        return;
      default:
        unreachable(result);
    }
  }

  #conflict(transaction: Transaction, done: Done): void {
    this.#held.end(transaction, 'conflict');
    done(conflict);
  }

  #killed(transaction: Transaction): BackendRefusal {
    this.#held.end(transaction, 'killed');
    const { user } = transaction.opening;
    const lengthMs = this.#context.penalties.punish(user);
    this.#context.log.warn(
      { user, lengthMs },
      'a statement of a transaction ran too long; the writer is replaced',
    );
    return tooExpensive('a statement ran too long; the transaction is over, nothing was applied');
  }

  #commit(step: Request<'commit'>, done: Done): void {
    const transaction = this.#held.find(step.id, step.user);
    if (transaction === undefined) {
      this.#commits.lookUp(step, done);
      return;
    }
    if (transaction.busy !== 'no') {
      done(underWay);
      return;
    }
    if (transaction.isEmpty) {
      this.#held.end(transaction, undefined);
      done({ kind: 'committed', index: 0 });
      return;
    }
    transaction.busy = 'commit';
    this.#takeTurn(transaction, done, (over) => {
      let ended = false;
      const free = (usedMs: number): void => {
        // It is in the log: whoever waits for it to be written can go on.
        if (!ended) this.#exclusion.end(transaction);
        over(usedMs);
      };
      this.#commits.commit(transaction, step, free, (end) => {
        ended = true;
        this.#committed(transaction, end, done);
      });
    });
  }

  #committed(transaction: Transaction, end: CommitEnd, done: Done): void {
    this.#idle(transaction);
    if (end.kind === 'killed') {
      done(this.#killed(transaction));
      return;
    }
    const { reply, isOver } = end;
    if (reply === conflict) {
      this.#conflict(transaction, done);
      return;
    }
    if (isOver) this.#held.end(transaction, reply.kind === 'committed' ? 'committed' : undefined);
    done(reply);
  }
}

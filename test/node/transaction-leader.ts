// A leader as interactive transactions know it: a real database, and everything else set by a test.

import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import type { TestContext } from 'node:test';
import { encodeCommand } from '#command/command-codec.ts';
import { featureLevel } from '#command/feature-level.ts';
import { encodeProposal } from '#command/proposal-codec.ts';
import type { TransactionReply } from '#http/backend.ts';
import { createLogger } from '#node/logger.ts';
import { Penalties } from '#node/penalties.ts';
import { OpenTransactions, type TransactionStep } from '#node/transactions/open-transactions.ts';
import type { TryingWriter } from '#node/transactions/trials.ts';
import { executed, seedOf, tableOf, temporaryFolder, writerIn } from '../db/support.ts';

/** A leader with a database and nothing else; what a test wants to be otherwise it sets. */
export class Leader {
  readonly writer;
  readonly open: OpenTransactions;
  nowMs = 1000;
  term: number | undefined = 1;
  older: string | undefined;
  level = featureLevel;
  held = false;
  /** Entries that are in the log and not applied. */
  lag = 0;
  /** Runs so far, and how often the writer was killed. */
  runs = 0;
  abandoned = 0;
  /** What the writer does with a run. */
  onRun: 'answers' | 'dies' | 'hangs' | 'never begins' = 'answers';
  /** Milliseconds that a run takes. */
  runMs = 0;
  /** Called before a run is answered. */
  beforeAnswer: () => void = () => undefined;
  readonly proposed: Buffer[] = [];

  constructor(context: TestContext) {
    this.writer = writerIn(context, temporaryFolder(context));
    executed(this.writer, ['CREATE TABLE t(a)', 'CREATE TABLE other(a)']);
    const now = (): number => this.nowMs;
    const submit = (
      { command }: { readonly command: Uint8Array },
      done: (reply: { kind: 'outcome'; index: number; outcome: Buffer }) => void,
    ): void => {
      this.proposed.push(Buffer.from(command));
      const index = this.writer.state.appliedIndex + 1;
      const data = encodeProposal({
        timeMs: 5,
        seed: seedOf(index),
        featureLevel: this.level,
        command,
      });
      const entry = { index, term: 1, kind: 'command', data, render: 1 } as const;
      const [finished] = this.writer.apply([entry]).outcomes;
      done({ kind: 'outcome', index, outcome: Buffer.from(finished?.outcome ?? []) });
    };
    this.open = new OpenTransactions({
      writer: () => this.#trying(),
      proposals: {
        submit,
        submitHolding: submit,
        hold: () => {
          this.held = true;
        },
        release: () => {
          this.held = false;
        },
      },
      leadsIn: () => this.term,
      lastIndex: () => this.writer.state.appliedIndex + this.lag,
      appliedIndex: () => this.writer.state.appliedIndex,
      lastChange: () => this.writer.state.appliedIndex,
      afterwards: () => undefined,
      closed: () => undefined,
      findOlder: () => Promise.resolve(this.older),
      featureLevel: () => this.level,
      logTimeMs: () => 1_000_000,
      wallMs: () => 1_000_000,
      now,
      random: randomBytes,
      penalties: new Penalties(now),
      log: createLogger('fatal', 'json', { node: 'test', part: 'node' }),
    });
  }

  #trying(): TryingWriter {
    return {
      tryTransaction: (trial, started, done) => {
        this.runs += 1;
        if (this.onRun !== 'never begins') started();
        this.#hanging = () => done(undefined);
        if (this.onRun === 'dies') done(undefined);
        if (this.onRun !== 'answers') return;
        const result = this.writer.tryTransaction(trial);
        this.nowMs += this.runMs;
        this.beforeAnswer();
        done(result);
      },
      processorMs: () => undefined,
      abandon: () => {
        this.abandoned += 1;
        this.#hanging();
      },
    };
  }
  #hanging: () => void = () => undefined;

  /** The writer dies. */
  abandonAll(): void {
    this.#hanging();
  }

  ask(step: TransactionStep): Promise<TransactionReply> {
    return new Promise((resolve) => this.open.transact(step, resolve));
  }

  /** Opens one in the place of `after`, which may be none. */
  openAfter(after: string, user = 'ada'): Promise<TransactionReply> {
    return this.ask({ kind: 'open', user, requestId: '', after });
  }

  async openOne(user = 'ada'): Promise<string> {
    const reply = await this.openAfter('', user);
    assert.equal(reply.kind, 'opened');
    return reply.kind === 'opened' ? reply.id : '';
  }

  run(id: string, text: string, user = 'ada'): Promise<TransactionReply> {
    const command = encodeCommand({
      ...tableOf([text]),
      ...{ transaction: true, changesSchema: false, user, requestId: 'r' },
      schemaIndex: this.writer.state.schemaIndex,
    });
    return this.ask({ kind: 'run', id, user, requestId: 'r', command, render: 17 });
  }

  commit(id: string, user = 'ada'): Promise<TransactionReply> {
    return this.ask({ kind: 'commit', id, user, requestId: 'r', key: '' });
  }
}

/** A reply in a word, and what a refusal says of the data. */
export const said = (reply: TransactionReply): string =>
  reply.kind === 'refused' ? `${reply.code} ${reply.applied}` : reply.kind;

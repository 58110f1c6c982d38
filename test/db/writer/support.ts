// A leader's writer and a follower's, which sees only the log.
import assert from 'node:assert/strict';
import type { WriterOptions } from '#db/writer/open-writer.ts';
import type { HeldFinish, RequestResult, StepResult, Writer } from '#db/writer/writer.ts';
import { contentIn } from '../invariance/database-content.ts';
import {
  type CleanupScope,
  type CommandOptions,
  dataOf,
  effects,
  entryTimeMs,
  outcomeOf,
  requestOf,
  resultsText,
  seedOf,
  type TestStatement,
  temporaryDirectory,
  transactionIdOf,
  writerIn,
} from '../support.ts';

/** With this clock, no batch ends because the machine is slow. */
const clock = { ...effects.clock, monotonicMs: () => 1 };

/** Results include the rows of reads. */
const render = 17;

export class Replicas {
  readonly directory: string;
  readonly leader: Writer;
  readonly follower: Writer;
  readonly followerDirectory: string;

  constructor(
    t: CleanupScope,
    schema: string,
    foreignKeys = true,
    leader: Partial<WriterOptions> = {},
  ) {
    this.directory = temporaryDirectory(t);
    this.followerDirectory = temporaryDirectory(t);
    this.leader = writerIn(t, this.directory, { foreignKeys, clock, ...leader });
    this.follower = writerIn(t, this.followerDirectory, { foreignKeys });
    assert.doesNotMatch(this.send([schema]), /error/);
  }

  /** Executes a batch on the leader, and leaves it open. */
  execute(
    batch: readonly (readonly TestStatement[])[],
    options: CommandOptions = {},
  ): readonly RequestResult[] {
    const { appliedIndex, schemaIndex } = this.leader.state;
    const firstIndex = appliedIndex + 1;
    const requests = batch.map((texts, at) =>
      requestOf(firstIndex + at, texts, { schemaIndex, render, ...options }),
    );
    return this.leader.execute({ term: 1, firstIndex, requests });
  }

  /** Commits an open batch, applies it on the follower, and compares their outcome chains. */
  commit(results: readonly RequestResult[]): void {
    const first = this.leader.state.appliedIndex + 1;
    const entries = results
      .filter((result) => result.kind === 'executed')
      .map((result, at) => ({
        index: first + at,
        term: 1,
        kind: 'command' as const,
        data: dataOf(result),
        render: 0,
      }));
    const committed = this.leader.commit();
    assert.deepEqual(committed.mismatches, []);
    assert.deepEqual(this.follower.apply(entries), committed);
  }

  /** Replicates one request, and returns its results as text. @throws CodedError if refused */
  send(statements: readonly TestStatement[], options: CommandOptions = {}): string {
    const results = this.execute([statements], options);
    this.commit(results);
    return resultsText(outcomeOf(results[0]));
  }

  /** The rows of a query, after checking that both databases are equal. */
  rows(query: string): unknown {
    assert.equal(contentIn(this.directory), contentIn(this.followerDirectory));
    const [{ values = [], error }] = JSON.parse(this.send([query]));
    assert.equal(error, undefined);
    return values;
  }

  begin(number = 1): void {
    this.leader.beginHeld({
      id: transactionIdOf(number),
      user: 'ada',
      timeMs: entryTimeMs,
      seed: seedOf(number),
    });
  }

  tryStep(statements: readonly TestStatement[], options: CommandOptions = {}): StepResult {
    const { schemaIndex } = this.leader.state;
    return this.leader.stepHeld(requestOf(1, statements, { schemaIndex, render, ...options }));
  }

  step(statements: readonly TestStatement[], options: CommandOptions = {}) {
    const result = this.tryStep(statements, options);
    assert.ok(result.kind === 'ran', JSON.stringify(result));
    return { ...result, text: Buffer.from(result.json).toString() };
  }

  /** Commits the interactive transaction on both. */
  finish(options: Partial<HeldFinish> = {}): string {
    const result = this.leader.finishHeld({
      ticket: 1,
      term: 1,
      timeMs: entryTimeMs + 5000,
      requestId: 'r',
      ...options,
    });
    assert.ok(result.kind === 'executed', JSON.stringify(result));
    this.commit([{ ...result, wallMs: 0 }]);
    return resultsText(outcomeOf({ ...result, wallMs: 0 }));
  }
}

export const petsSchema = `CREATE TABLE owner(id INTEGER PRIMARY KEY, name TEXT);
  CREATE TABLE pet(id INTEGER PRIMARY KEY, owner INTEGER REFERENCES owner(id) ON DELETE CASCADE);
  CREATE TABLE history(version);
  INSERT INTO owner VALUES (1, 'a'); INSERT INTO pet VALUES (1, 1), (2, 1)`;

/** With foreign keys on, this deletes the pets. */
export const rebuildOwner = [
  'CREATE TABLE owner_new(id INTEGER PRIMARY KEY, name TEXT NOT NULL)',
  'INSERT INTO owner_new SELECT * FROM owner',
  'DROP TABLE owner',
  'ALTER TABLE owner_new RENAME TO owner',
];

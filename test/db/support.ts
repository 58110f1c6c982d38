// Shared fixtures for database tests: directories, writers, readers and log entries.

import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { CodedError } from '#base/errors.ts';
import { type Clock, systemClock } from '#base/io/clock.ts';
import { systemFiles } from '#base/io/file-system.ts';
import { cryptoRandom } from '#base/io/random.ts';
import { openReader, type Reader, type ReadRequest } from '#db/reader/sqlite-reader.ts';
import { openWriter, type WriterOptions } from '#db/writer/open-writer.ts';
import type {
  CommittedEntry,
  ExecutedRequest,
  RequestResult,
  TicketedRequest,
  WriteBatch,
  Writer,
} from '#db/writer/writer.ts';
import type { AuthorizationResult } from '#protocol/authorization.ts';
import type { Command, Idempotency, Interactive, Statement, Value } from '#protocol/command.ts';
import { encodeCommand } from '#protocol/command-codec.ts';
import type { Outcome } from '#protocol/outcome.ts';
import { encodeProposal } from '#protocol/proposal.ts';
import { ClusterClock } from '#replication/cluster-clock.ts';

/** A test context, or anything else that runs cleanup callbacks. */
export interface CleanupScope {
  after(cleanup: () => void): unknown;
}

/** The real disk, clock and generator. */
export const effects = { files: systemFiles, random: cryptoRandom, clock: systemClock };

/** A clock that stands still until the test moves it. */
export class ManualClock implements Clock {
  #nowMs = 1;
  readonly monotonicMs = (): number => this.#nowMs;
  readonly wallMs = (): number => systemClock.wallMs();
  readonly cpuMs = (): number => systemClock.cpuMs();

  advance(ms: number): void {
    this.#nowMs += ms;
  }
}

/** Writer settings for change capture. A capture error fails the test. */
export const captureSettings = {
  retainedBytes: 256 * 1024 * 1024,
  onProblem: (error: unknown): never => {
    throw error;
  },
};

/** A directory that is removed when the test ends. */
export const temporaryDirectory = (context: CleanupScope): string => {
  const directory = mkdtempSync(join(tmpdir(), 'stockade-db-'));
  context.after(() => {
    rmSync(directory, { recursive: true, force: true });
  });
  return directory;
};

/** A writer that is closed when the test ends. */
export const writerIn = (
  context: CleanupScope,
  dataDirectory: string,
  options: Partial<WriterOptions> = {},
): Writer => {
  const writer = openWriter({ dataDirectory, ...effects, ...options });
  let closed = false;
  const close = (): void => {
    if (!closed) writer.close();
    closed = true;
  };
  context.after(close);
  return {
    ...writer,
    ...withClusterTime(writer, options.clock ?? effects.clock),
    get state() {
      return writer.state;
    },
    get captured() {
      return writer.captured;
    },
    close,
  };
};

/** The methods for which a node keeps cluster time. */
export const withClusterTime = (
  writer: Writer,
  clock: Clock,
): Pick<Writer, 'apply' | 'stepHeld' | 'finishHeld'> & {
  execute(batch: WriteBatch): readonly RequestResult[];
} => {
  const clusterClock = new ClusterClock(() => clock.monotonicMs(), writer.state.clusterTimeMs);
  return {
    apply: (entries) => {
      const batch = writer.apply(entries);
      const hasCommand = entries.some(({ kind }) => kind === 'command');
      if (hasCommand) clusterClock.continueFrom(writer.state.clusterTimeMs);
      return batch;
    },
    execute: (batch) => writer.execute({ clusterTimeMs: clusterClock.nowMs(), ...batch }),
    stepHeld: (step) => writer.stepHeld({ clusterTimeMs: clusterClock.nowMs(), ...step }),
    finishHeld: (finish) => writer.finishHeld({ clusterTimeMs: clusterClock.nowMs(), ...finish }),
  };
};

/** A statement as a test writes it: a text, or a text with its parameters. */
export type TestStatement = string | readonly [text: string, ...values: readonly Value[]];

/** The fields of a command other than its statements. */
export interface CommandOptions {
  readonly transaction?: boolean;
  readonly schemaIndex?: number;
  readonly render?: number;
  readonly timeMs?: number;
  readonly user?: string;
  /** Normally set by the API server from the authorization result. */
  readonly changesSchema?: boolean;
  readonly foreignKeys?: boolean;
  /** An idempotency key. Its digest is computed from the statements. */
  readonly key?: string | undefined;
  /** See `Idempotency.since`. */
  readonly since?: number;
  readonly interactive?: Interactive;
}

/** The id of an interactive transaction in tests. */
export const transactionIdOf = (number: number): string =>
  `${number.toString(36)}-${number.toString(16).padStart(32, '0')}`;

const textAndValues = (statement: TestStatement): readonly [string, readonly Value[]] =>
  typeof statement === 'string' ? [statement, []] : [statement[0], statement.slice(1)];

/** The texts and statements of a request. */
export const statementTableOf = (
  statements: readonly TestStatement[],
): { readonly texts: readonly string[]; readonly statements: readonly Statement[] } => {
  const parts = statements.map(textAndValues);
  const texts = [...new Set(parts.map(([text]) => text))];
  return {
    texts,
    statements: parts.map(([text, positional]) => ({
      text: texts.indexOf(text),
      positional,
      named: [],
    })),
  };
};

/** The seed that entry `index` carries in tests. */
export const seedOf = (index: number): Buffer => {
  const seed = Buffer.alloc(16);
  seed.writeUInt32BE(index, 12);
  return seed;
};

/** 2026-01-02 03:04:05.678 UTC. */
export const entryTimeMs = Date.UTC(2026, 0, 2, 3, 4, 5, 678);

const idempotencyOf = (key: string, statements: readonly TestStatement[]): Idempotency => {
  const serialized = JSON.stringify(statements, (_name, value: unknown) =>
    typeof value === 'bigint' ? `${value}n` : value,
  );
  return { key, digest: createHash('sha256').update(serialized).digest(), render: 17 };
};

/** Asks whether the interactive transaction of this number has committed. */
export const interactiveOf = (number: number): Interactive => ({
  id: transactionIdOf(number),
  timeMs: entryTimeMs - number,
  seed: seedOf(1000 + number),
});

/** A request for the leader's writer, which would become entry `index`. */
export const requestOf = (
  index: number,
  statements: readonly TestStatement[],
  options: CommandOptions = {},
): TicketedRequest => {
  const command: Command = {
    ...statementTableOf(statements),
    transaction: options.transaction ?? false,
    schemaIndex: options.schemaIndex ?? 0,
    changesSchema: options.changesSchema ?? false,
    ...(options.foreignKeys === undefined ? {} : { foreignKeys: options.foreignKeys }),
    user: options.user ?? 'ada',
    ...(options.key === undefined
      ? {}
      : { idempotency: { ...idempotencyOf(options.key, statements), since: options.since } }),
    ...(options.interactive === undefined ? {} : { interactive: options.interactive }),
    requestId: `r${index}`,
  };
  return {
    ticket: index,
    timeMs: options.timeMs ?? entryTimeMs,
    seed: seedOf(index),
    command: encodeCommand(command),
    render: options.render ?? 1,
  };
};

/** A committed command that no leader has executed, so it has no digest. */
export const commandEntry = (
  index: number,
  statements: readonly TestStatement[],
  options: CommandOptions = {},
): CommittedEntry => {
  const request = requestOf(index, statements, options);
  const data = encodeProposal({ ...request, clusterTimeMs: 0 });
  return { index, term: 1, kind: 'command', data, render: request.render };
};

/** The outcome of a request. @throws CodedError if the writer refused it */
export const outcomeOf = (result: RequestResult | undefined): Outcome => {
  assert.ok(result);
  if (result.kind === 'refused')
    throw new CodedError(result.code, result.message, { hint: result.hint });
  if (result.kind === 'stale') return { kind: 'schema-changed', schemaIndex: result.schemaIndex };
  return result.outcome ?? assert.fail('the outcome follows at the commit');
};

/** Executes and commits one request as a leader does, under the current schema. */
export const execute = (
  writer: Writer,
  statements: readonly TestStatement[],
  options: CommandOptions = {},
): Outcome => {
  const { appliedIndex, schemaIndex } = writer.state;
  const firstIndex = appliedIndex + 1;
  const request = requestOf(firstIndex, statements, { schemaIndex, ...options });
  const [result] = writer.execute({ term: 1, firstIndex, requests: [request] });
  if (result?.kind === 'executed') assert.deepEqual(writer.commit().mismatches, []);
  return outcomeOf(result);
};

/** The `results` array as JSON text. */
export const resultsText = (outcome: Outcome): string => {
  if (outcome.kind !== 'results') return outcome.kind;
  const error = outcome.error === '' ? '' : ` error: ${outcome.error}`;
  return `[${Buffer.from(outcome.json).toString('utf8')}]${error}`;
};

/** {@link execute}, as JSON text. */
export const executeJson = (
  writer: Writer,
  statements: readonly TestStatement[],
  options: CommandOptions = {},
): string => resultsText(execute(writer, statements, options));

/** A reader that is closed when the test ends. */
export const readerIn = (context: CleanupScope, dataDirectory: string): Reader => {
  const reader = openReader({ dataDirectory, ...effects });
  context.after(() => {
    reader.close();
  });
  return reader;
};

/** A reader of a new database, in which these statements have run. */
export const readerWith = (context: CleanupScope, schema: readonly string[]): Reader => {
  const directory = temporaryDirectory(context);
  assert.doesNotMatch(executeJson(writerIn(context, directory), schema), /"error"/);
  return readerIn(context, directory);
};

/** The `results` array of a read, as JSON text. */
export const queryJson = (
  reader: Reader,
  statements: readonly TestStatement[],
  options: Partial<Pick<ReadRequest, 'render' | 'rowsMax' | 'bytesMax'>> = {},
): string => {
  const request = { render: 1, rowsMax: 1000, bytesMax: 1_000_000, ...options };
  let chunk = reader.read({ ...statementTableOf(statements), ...request });
  let json = chunk.json.toString();
  while (chunk.hasMore) {
    chunk = reader.readMore();
    json += chunk.json.toString();
  }
  return `[${json}]`;
};

/** Authorizes a single text. */
export const authorizeText = (reader: Reader, text: string): AuthorizationResult => {
  const [result] = reader.authorize({ texts: [text] }).authorizations;
  assert.ok(result);
  return result;
};

/** The data of the entry that a node would build for an executed request. */
export const dataOf = ({ proposal }: ExecutedRequest): Uint8Array =>
  proposal === undefined ? Buffer.alloc(0) : encodeProposal(proposal);

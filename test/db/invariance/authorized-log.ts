// Builds a log as a leader does: each command is authorized for the current schema, then executed
// and committed alone. Refused commands are left out.

import assert from 'node:assert/strict';
import { openReader, type Reader } from '#db/reader/sqlite-reader.ts';
import { openWriter } from '#db/writer/open-writer.ts';
import type { CommittedEntry, ExecutedRequest, Writer } from '#db/writer/writer.ts';
import { type Outcome, renderBits } from '#protocol/outcome.ts';
import {
  type CommandOptions,
  dataOf,
  effects,
  entryTimeMs,
  interactiveOf,
  ManualClock,
  requestOf,
  withClusterTime,
} from '#test/db/support.ts';
import type { DrawnCommand, DrawnLog } from './hostile-log.ts';

/** A log, and its leader's outcomes by index. */
export interface AuthorizedLog {
  readonly foreignKeys: boolean;
  readonly entries: readonly CommittedEntry[];
  readonly outcomes: ReadonlyMap<number, Outcome>;
  /** Commands that the authorizer refused. */
  readonly refused: number;
}

/** The texts that enter the log, and the schema that they were authorized for. */
interface AuthorizedRequest {
  readonly texts: readonly string[];
  readonly schemaIndex: number;
}

const authorize = (reader: Reader, { texts }: DrawnCommand): AuthorizedRequest | undefined => {
  const { schemaIndex, authorizations } = reader.authorize({ texts });
  const logged: string[] = [];
  for (const [at, authorization] of authorizations.entries()) {
    if (authorization.kind === 'refused') return undefined;
    const text = texts[at] ?? '';
    logged.push(
      authorization.kind === 'error' ? authorization.instead : (authorization.instead ?? text),
    );
  }
  return { texts: logged, schemaIndex };
};

/** Gives half of the commands an idempotency key. Some are sent twice, and some reuse a key. */
const keyAt = (index: number): { readonly key: string | undefined; readonly times: number } => {
  if (index % 2 === 0) return { key: undefined, times: 1 };
  return { key: index % 13 === 0 ? 'k1' : `k${index}`, times: index % 3 === 0 ? 2 : 1 };
};

/** Executes the texts as entry `index`; undefined if the writer does not make an entry of them. */
type Execute = (
  writer: Writer,
  index: number,
  texts: readonly string[],
  options: CommandOptions,
) => ExecutedRequest | undefined;

const asRequest: Execute = (writer, index, texts, options) => {
  const [result] = writer.execute({
    term: 1,
    firstIndex: index,
    requests: [requestOf(index, texts, options)],
  });
  return result?.kind === 'executed' ? result : undefined;
};

/** Runs one step per text, interleaved with reads that are not logged. */
const asSteps: Execute = (writer, index, texts, options) => {
  writer.beginHeld({ ...interactiveOf(index), user: 'ada' });
  for (const text of texts.flatMap((statement) => [
    statement,
    'SELECT random(), json(a) FROM t0; SELECT * FROM ft',
  ])) {
    writer.stepHeld(requestOf(index, [text], options));
  }
  const result = writer.finishHeld({
    ticket: index,
    term: 1,
    timeMs: options.timeMs ?? 0,
    requestId: '',
  });
  return result.kind === 'executed' ? result : undefined;
};

/**
 * Applies a random log entry by entry and returns it. With `keyed`, some commands have idempotency
 * keys or run as interactive transactions.
 */
export const authorizeLog = (
  directory: string,
  { foreignKeys, commands }: DrawnLog,
  keyed = false,
): AuthorizedLog => {
  // Cluster time stands still, because other writers execute the same commands as leaders.
  const clock = new ManualClock();
  const writer = openWriter({ dataDirectory: directory, foreignKeys, ...effects, clock });
  Object.assign(writer, withClusterTime({ ...writer }, clock));
  const reader = openReader({ dataDirectory: directory, ...effects });
  const entries: CommittedEntry[] = [];
  const outcomes = new Map<number, Outcome>();
  let refused = 0;
  try {
    for (const command of commands) {
      const request = authorize(reader, command);
      if (request === undefined) {
        refused += 1;
        continue;
      }
      const interactive = keyed && entries.length % 4 === 1;
      const { key, times } = keyed ? keyAt(entries.length + 1) : { key: undefined, times: 1 };
      for (let time = 0; time < times; time++) {
        const index = entries.length + 1;
        const result = (interactive ? asSteps : asRequest)(writer, index, request.texts, {
          schemaIndex: request.schemaIndex,
          transaction: command.transaction,
          render: renderBits.wanted,
          // The wall clock jumps back and forth.
          timeMs: entryTimeMs + index * 1234 + (index % 3) * 86_400_000,
          key,
        });
        if (result === undefined) break;
        writer.commit();
        entries.push({
          index,
          term: 1,
          kind: 'command',
          data: dataOf(result),
          render: renderBits.wanted,
        });
        outcomes.set(index, result.outcome ?? assert.fail('no outcome'));
      }
    }
  } finally {
    reader.close();
    writer.close();
  }
  return { foreignKeys, entries, outcomes, refused };
};

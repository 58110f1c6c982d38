// Turns the replies of the data service into the outputs of statements, and reserves their memory.

import { type Awaitable, inOrder } from '#base/io/awaitable.ts';
import { bufferOf } from '#protocol/protobuf.ts';
import type { DataResult, RestOfResult } from '#service/data-request.ts';
import { resultLostCode } from '#service/writes.ts';
import { withOriginalColumnNames } from './counters.ts';
import type { DataClient } from './data-client.ts';
import { foreignKeyViolation, tooLarge } from './failures.ts';
import { Failure } from './messages.ts';
import { decodeOutputs, emptyOutput, type Output, type OutputSink } from './results.ts';

/** The part of a read that one reply holds. */
export interface Chunk {
  readonly outputs: readonly Output[];
  readonly rest?: RestOfResult | undefined;
}

export const outputsOf = (
  client: DataClient,
  { json }: DataResult,
  isWrite: boolean,
): Awaitable<readonly Output[]> =>
  client.inSlices(decodeOutputs(bufferOf(json), (output) => admit(client, output, isWrite)));

/** Reserves memory for an output, or replaces it with an error. */
const admit = (client: DataClient, output: Output, isWrite: boolean): Output => {
  // Without the note, a client would take the write to have failed, and might repeat it.
  const note = isWrite ? '; the statement was executed, and this error undoes nothing' : '';
  if (output instanceof Failure) {
    const { code, message } = output;
    if (code === tooLarge.code) return new Failure(code, message + note);
    return client.reserve(message.length)
      ? output
      : new Failure(code, 'The error message is too large', output.extended_code);
  }
  const { cols, rows, counts } = output;
  if (!client.reserve(rows.length + (cols?.length ?? 0)))
    return new Failure(tooLarge.code, tooLarge.message + note);
  return { cols: cols && withOriginalColumnNames(cols), rows, counts };
};

/** Passes on all chunks of a large read. Each is fetched once the one before it was taken. */
export const drain = async (
  chunk: Chunk,
  fetch: (rest: RestOfResult) => Promise<Chunk>,
  sink: OutputSink,
): Promise<void> => {
  const close = chunk.rest?.close;
  try {
    for (;;) {
      await inOrder(chunk.outputs, sink);
      if (chunk.rest === undefined) return;
      chunk = await fetch(chunk.rest);
    }
  } finally {
    close?.();
  }
};

export const onlyOutputOf = (results: readonly Output[] | Failure): Output =>
  results instanceof Failure ? results : (results[0] ?? emptyOutput);

const undeliveredCodes: ReadonlySet<string> = new Set([tooLarge.code, resultLostCode]);

/**
 * The outputs of BEGIN, the statements and COMMIT, from the results of one atomic write. Those of
 * BEGIN and COMMIT are empty.
 */
export const outputsOfTransaction = (
  results: readonly Output[] | Failure,
  statementCount: number,
): readonly Output[] => {
  // A deferred foreign key has failed the commit, and the writer has discarded the results. Empty
  // ones stand in for them, so that the client sees the error at COMMIT, as in SQLite.
  if (results === foreignKeyViolation)
    return [emptyOutput, ...Array<Output>(statementCount).fill(emptyOutput), results];
  if (results instanceof Failure) return [results];
  // A statement whose result cannot be delivered has still succeeded. Stopping there would report
  // a rollback of a transaction that has committed.
  const failedIndex = results.findIndex(
    (result) => result instanceof Failure && !undeliveredCodes.has(result.code),
  );
  // `@libsql/client` handles only one error of a batch. Another would be an unhandled rejection,
  // which ends the application's process.
  const reportedIndex =
    failedIndex >= 0 ? failedIndex : results.findIndex((result) => result instanceof Failure);
  const outputs = results.map((result, at) =>
    result instanceof Failure && at !== reportedIndex ? emptyOutput : result,
  );
  return failedIndex < 0
    ? [emptyOutput, ...outputs.slice(0, statementCount), emptyOutput]
    : [emptyOutput, ...outputs.slice(0, failedIndex + 1)];
};

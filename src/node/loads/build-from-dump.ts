// For the command line: whether the server takes an SQL text, and a database file of one that it
// does not take. No node runs this.
import { isUtf8 } from 'node:buffer';
import { once } from 'node:events';
import { DumpReader } from '#db/load/dump-reader.ts';
import { writesSchema } from '#db/load/split-dump.ts';
import { takeSentApart } from '#db/statement-text.ts';
import { CodedError, type ErrorCode } from '#errors.ts';
import { startThread } from '#io/start-thread.ts';
import { loadTextBytesMax, statementBytesMax } from '#limits.ts';

/** What the thread is started with; see `DumpBuilder`. */
export interface DumpOrder {
  /** An empty file. */
  readonly path: string;
  readonly timeMs: number;
  readonly seed: Uint8Array;
}

/** What the thread says to a chunk, and to the `null` behind the last one. */
export type DumpAnswer =
  | { readonly kind: 'done' }
  | {
      readonly kind: 'failed';
      readonly code: ErrorCode;
      readonly message: string;
      readonly hint: string;
    };

/** How sqlite3 begins a virtual table. */
const schemaRow = /INSERT INTO sqlite_(?:schema|master)\b/;
const isSchemaRow = (text: string): boolean =>
  schemaRow.test(text) && takeSentApart(text).pieces.some(writesSchema);

/**
 * Whether a text that is or begins with these bytes is beyond what `POST /db/load` takes: by its
 * size, or because it brings the shadow tables of a virtual table.
 */
export const isBeyondTextLoad = (bytes: Buffer): boolean => {
  if (bytes.length > loadTextBytesMax) return true;
  const isShort = bytes.length <= statementBytesMax;
  if (isShort && !schemaRow.test(bytes.toString('latin1'))) return false;
  const reader = new DumpReader();
  try {
    return [...reader.take(bytes), ...reader.end()].some(
      ({ text }) => Buffer.byteLength(text) > statementBytesMax || isSchemaRow(text),
    );
  } catch (error) {
    // A statement of too many tokens, or no text at all: of that the server says what it may be.
    if (error instanceof CodedError) return !isShort && isUtf8(bytes);
    throw error;
  }
};

/**
 * Builds the file; one chunk at a time is under way.
 *
 * @throws CodedError as `DumpBuilder`, and what the chunks throw
 */
export const buildFromDump = async (
  chunks: AsyncIterable<Buffer>,
  order: DumpOrder,
  onBytes: (bytes: number) => void,
): Promise<void> => {
  const program = new URL('./dump-thread.ts', import.meta.url);
  const thread = startThread(program, { name: 'dump', workerData: order });
  const fault = new Promise<never>((_, reject) => thread.once('error', reject));
  // It may come while the next chunk is waited for; the next question meets it.
  fault.catch(() => undefined);
  const ask = async (bytes: Buffer | null): Promise<void> => {
    thread.postMessage(bytes);
    const [answer] = (await Promise.race([fault, once(thread, 'message')])) as [DumpAnswer];
    if (answer.kind === 'done') return;
    throw new CodedError(answer.code, answer.message, { hint: answer.hint });
  };
  try {
    for await (const chunk of chunks) {
      await ask(chunk);
      onBytes(chunk.length);
    }
    await ask(null);
  } finally {
    await thread.terminate();
  }
};

// Messages between the main thread and the log thread. Buffers are transferred.
import { CodedError, type ErrorCode } from '#base/errors.ts';
import { systemErrorText } from '#base/io/file-system.ts';
import type { LogIndex } from '#raft/types.ts';
import type { RecoveredLog } from './durable-log.ts';

/** Messages to the thread. Responses come in order, with one `durable` per batch. */
export type ToLogThread =
  | { readonly kind: 'batch'; readonly payload: Uint8Array }
  | {
      readonly kind: 'read';
      readonly request: number;
      readonly from: LogIndex;
      readonly bytesMax: number;
    }
  | { readonly kind: 'compact'; readonly index: LogIndex }
  | { readonly kind: 'seal' }
  | { readonly kind: 'check' }
  | { readonly kind: 'close' };

/** An error as plain data, for posting between threads. */
export interface SerializedError {
  readonly code: ErrorCode;
  readonly message: string;
  readonly hint: string | undefined;
}

/** Messages from the thread. Entries are encoded with `encodeBatch`. */
export type FromLogThread =
  | {
      readonly kind: 'opened';
      readonly recovered: Omit<RecoveredLog, 'recentEntries' | 'configurationEntries'>;
      readonly recentEntries: Uint8Array;
      readonly configurationEntries: Uint8Array;
    }
  | { readonly kind: 'durable'; readonly syncMicroseconds: number }
  /** The next batch waits for space on the disk. */
  | { readonly kind: 'full' }
  | { readonly kind: 'entries'; readonly request: number; readonly entries: Uint8Array }
  | { readonly kind: 'unreadable'; readonly request: number; readonly error: SerializedError }
  | { readonly kind: 'sealed'; readonly index: LogIndex }
  | { readonly kind: 'not-sealed'; readonly error: SerializedError }
  /** `path` is undefined if all files exist. */
  | { readonly kind: 'checked'; readonly path: string | undefined }
  | { readonly kind: 'failed'; readonly error: SerializedError }
  | { readonly kind: 'closed' };

/** Returns the bytes in an unshared buffer, which is safe to transfer. */
export const toTransferable = (bytes: Uint8Array): Uint8Array<ArrayBuffer> => {
  const { buffer } = bytes;
  return buffer instanceof ArrayBuffer && buffer.byteLength === bytes.length
    ? new Uint8Array(buffer)
    : new Uint8Array(bytes);
};

/** Makes an error postable. Errors without a code become `storage_failed`. */
export const serializeError = (error: unknown): SerializedError => {
  if (error instanceof CodedError) {
    return { code: error.code, message: error.message, hint: error.details.hint };
  }
  const message = error instanceof Error ? systemErrorText(error) : String(error);
  return {
    code: 'storage_failed',
    message: `The disk of the Raft log reported an error: ${message}.`,
    hint: 'Check the kernel log and the health of the disk before restarting.',
  };
};

/** Reverses `serializeError`. */
export const deserializeError = ({ code, message, hint }: SerializedError): CodedError =>
  new CodedError(code, message, hint === undefined ? {} : { hint });

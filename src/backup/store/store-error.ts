// The error of a request to a store. Its kind tells a caller whether waiting can help.
import { CodedError, type ErrorDetails } from '#base/errors.ts';

/**
 * - `busy`: the store throttles requests, or has a fault of its own.
 * - `disconnected`: there was no connection, or no complete response.
 * - `refused`: the store denies this request, and would deny it again.
 * - `other`: for example, the object does not exist, or the certificate is not trusted.
 */
export type StoreFailure = 'busy' | 'disconnected' | 'refused' | 'other';

/** Has the code `store_failed`. Other processes receive it as a plain CodedError. */
export class StoreError extends CodedError {
  readonly failure: StoreFailure;

  constructor(failure: StoreFailure, message: string, details: ErrorDetails) {
    super('store_failed', message, details);
    this.failure = failure;
  }
}

/** `other` for anything but a {@link StoreError}. */
export const failureOf = (error: unknown): StoreFailure =>
  error instanceof StoreError ? error.failure : 'other';

/** Whether a read failed because the object is corrupt or withheld, and not by an outage. */
export const isUnusableObject = (error: unknown): error is CodedError =>
  failureOf(error) === 'refused' ||
  (error instanceof CodedError && error.code === 'backup_invalid');

// The two messages of a channel, around the arguments and results of its methods.
import { conditionFrom, type ErrorCode, type ErrorDetails } from '#base/errors.ts';

export interface Call {
  /** Absent in a one-way message. */
  readonly id?: number;
  readonly method: string;
  readonly request: unknown;
}

export interface Reply {
  readonly id: number;
  readonly result?: unknown;
  readonly error?: { readonly code: ErrorCode; readonly message: string } & ErrorDetails;
}

const isObject = (value: unknown): value is Record<string, unknown> =>
  typeof value === 'object' && value !== null && Object.getPrototypeOf(value) === Object.prototype;

const isCount = (value: unknown): boolean => Number.isSafeInteger(value) && Number(value) >= 0;

const appliedValues: readonly unknown[] = [undefined, 'no', 'unknown', 'yes'];

/** The receiver replaces an unknown code. */
const isError = (value: unknown): boolean => {
  if (!isObject(value)) return false;
  const {
    code,
    message,
    hint = '',
    reason = '',
    applied,
    condition,
    retryAfterSeconds = 0,
    ...others
  } = value;
  return (
    [code, message, hint, reason].every((text) => typeof text === 'string') &&
    appliedValues.includes(applied) &&
    conditionFrom(condition) === condition &&
    isCount(retryAfterSeconds) &&
    Object.keys(others).length === 0
  );
};

/**
 * Checks everything but the argument or result. It uses no schema, because children share this
 * module, and would start more slowly with the validator.
 */
export const isEnvelope = (message: unknown): message is Call | Reply => {
  if (!isObject(message)) return false;
  const { id, method, error } = message;
  if ('method' in message) return typeof method === 'string' && (id === undefined || isCount(id));
  return isCount(id) && (error === undefined || isError(error));
};

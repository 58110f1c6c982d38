// Usage errors.
import { CodedError } from '#errors.ts';

/** A usage error that points to the command's help. */
export const usageError = (message: string, command: string): CodedError =>
  new CodedError('usage', message, { hint: `See: stockade-certs ${command} --help` });

// What the log says of a bug in a request. Node.js, JSON and SQLite quote their input in messages,
// and that may be a user's value.
import { InvariantError } from '#base/invariant.ts';

/** The kind of an error and where it was thrown. Only an invariant keeps its message. */
export const faultFieldsOf = (thrown: unknown): Readonly<Record<string, unknown>> => {
  if (!(thrown instanceof Error)) return { type: typeof thrown };
  const { name, message, stack = '', cause } = thrown;
  const frames = stack
    .replace(message, '')
    .split('\n')
    .filter((line) => line.startsWith('    at '));
  return {
    type: name,
    ...('code' in thrown && { code: thrown.code }),
    ...(thrown instanceof InvariantError && { message }),
    stack: frames.join('\n'),
    ...(cause instanceof Error && { cause: faultFieldsOf(cause) }),
  };
};

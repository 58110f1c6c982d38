// Results and errors of decoding what a peer sent.

import { CodedError } from '#base/errors.ts';
import { isNodeName, type NodeName } from '#base/identity/names.ts';

/** The error for malformed input, caught by {@link tryDecode}. */
export const decodeError = (reason: string): CodedError => new CodedError('bad_request', reason);

/** A decoded value, or why there is none. */
export type Decoded<T> =
  { readonly kind: 'ok'; readonly value: T } | { readonly kind: 'broken'; readonly reason: string };

/** Runs a decoder and converts `bad_request` errors to a result. Other errors propagate. */
export const tryDecode = <T>(decode: () => T): Decoded<T> => {
  try {
    return { kind: 'ok', value: decode() };
  } catch (error) {
    if (error instanceof CodedError && error.code === 'bad_request') {
      return { kind: 'broken', reason: error.message };
    }
    throw error;
  }
};

/** @throws CodedError `bad_request` unless the text is short printable ASCII */
export const requirePrintableText = (text: string, lengthMax: number): string => {
  if (text.length <= lengthMax && /^[\x20-\x7e]*$/.test(text)) return text;
  throw decodeError(`a field is not printable text of at most ${lengthMax} characters`);
};

/** @throws CodedError `bad_request` unless the text is a node's name */
export const requireNodeName = (text: string): NodeName => {
  if (!isNodeName(text)) throw decodeError('a node name is missing or malformed');
  return text;
};

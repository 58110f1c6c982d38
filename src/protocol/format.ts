// The format number that every log record and every message between nodes starts with.
import { brokenMessage } from './wire.ts';

export const formatVersion = 1;

/** @throws CodedError `bad_request` when `format` is not {@link formatVersion} */
export const checkFormat = (what: string, format: number): void => {
  if (format !== formatVersion) {
    throw brokenMessage(`a ${what} of format ${format}, this version reads ${formatVersion}`);
  }
};

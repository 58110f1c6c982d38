// A *bulk step* has many statements of one interactive transaction, and means the same as sending
// them one by one until the first error. It costs one call to the writer instead of one for each.
//
// The leader runs only a prefix of the statements, at least one, and returns a result for each of
// those. It stops after an error, and may stop earlier; the sender continues with the rest. Only
// the writes that ran enter the log, as an ordinary step, so followers need not know about bulk
// steps.

import { decodeCommand, encodeCommand } from './command-codec.ts';

/** An API server fills a bulk step up to these. Beyond them, the cost of a call hardly matters. */
export const bulkStepTarget = { statements: 500, bytes: 128 * 1024 } as const;

/** The node decodes a bulk step to log a part of it, which must not block it for long. */
export const bulkStepBytesMax = 2 * 1024 * 1024;

/** The writer stops once the results have this many characters. */
export const bulkResultsLengthMax = 256 * 1024;

/** Returns an encoded Command with only the statements at these positions, and only their texts. */
export const partOfStep = (encoded: Uint8Array, positions: readonly number[]): Uint8Array => {
  const command = decodeCommand(encoded);
  const wanted = new Set(positions);
  const kept = command.statements.filter((_, position) => wanted.has(position));
  const usedTexts = [...new Set(kept.map(({ text }) => text))];
  return encodeCommand({
    ...command,
    texts: usedTexts.map((text) => command.texts[text] ?? ''),
    statements: kept.map((statement) => ({
      ...statement,
      text: usedTexts.indexOf(statement.text),
    })),
  });
};

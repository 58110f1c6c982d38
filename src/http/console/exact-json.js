// Parses JSON without changing numbers. SQLite integers have 64 bits where JavaScript has 53, and
// the REAL 1.0 is not the INTEGER 1.

/** The source text of a number that JavaScript would format differently. */
export class NumberText {
  /** @param {string} text */
  constructor(text) {
    this.text = text;
  }

  toString() {
    return this.text;
  }
}

/**
 * @param {string} _key
 * @param {unknown} value
 * @param {{ readonly source?: string } | undefined} context the source text of the value
 * @returns {unknown}
 */
const reviveNumber = (_key, value, context) => {
  if (typeof value !== 'number') return value;
  const source = context?.source;
  if (source === undefined) throw new Error(unsupportedBrowserMessage);
  return String(value) === source ? value : new NumberText(source);
};

const unsupportedBrowserMessage =
  'This browser cannot show numbers exactly; it is older than Chrome 114, Firefox 135 or Safari 18.4';

/**
 * Parses JSON. Numbers that would not survive a round trip become a `NumberText`.
 *
 * @param {string} text
 * @returns {unknown}
 * @throws {SyntaxError} for invalid JSON; Error if the browser lacks JSON source text access
 */
export const parseExactJson = (text) =>
  JSON.parse(text, /** @type {(key: string, value: unknown) => unknown} */ (reviveNumber));

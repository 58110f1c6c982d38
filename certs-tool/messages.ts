// Output formatting, and the error raised by safety checks.

/** A valid command was stopped because it would cause harm. Nothing was changed; exit code 5. */
export class SafetyCheckError extends Error {
  override readonly name = 'SafetyCheckError';
  readonly hint: string;

  constructor(message: string, hint: string) {
    super(message);
    this.hint = hint;
  }
}

/** Formats a time as ISO 8601 in UTC, without milliseconds. */
export const formatDate = (date: Date): string => `${date.toISOString().slice(0, 19)}Z`;

/** Escapes everything except printable ASCII, so that untrusted text is safe to print. */
export const escapeUntrusted = (text: string): string =>
  text.replace(/[^\x20-\x7e]/gu, (character) => `\\u{${character.codePointAt(0)?.toString(16)}}`);

/** Formats a heading and one indented line per field, omitting undefined fields. */
export const formatFields = (
  heading: string,
  rows: Readonly<Record<string, string | undefined>>,
): string[] => [
  heading,
  ...Object.entries(rows).flatMap(([name, value]) =>
    value === undefined ? [] : [`  ${name.padEnd(12)} ${value}`],
  ),
];

// Makes untrusted text safe to show on a terminal.

/** Control characters, line separators and bidirectional formatting characters. */
const unsafeCharacters = /\r\n|[\p{Cc}\u061c\u200e\u200f\u2028-\u202e\u2066-\u2069]/gu;

/**
 * Escapes the characters that could control a terminal, in the notation of JSON. With `keepsLines`,
 * line breaks and tabs are kept, so a JSON document still has the same value.
 */
export const escapeForTerminal = (text: string, keepsLines = false): string =>
  text.replace(unsafeCharacters, (found) => {
    if (/[\t\n]/.test(found)) return keepsLines ? found : JSON.stringify(found).slice(1, -1);
    return `\\u${found.charCodeAt(0).toString(16).padStart(4, '0')}`;
  });

// Reads secrets from the terminal, a file or standard input. They are never taken from arguments,
// which other users of the machine can see.
import { readStandardInput } from '#base/command-line/process-io.ts';
import { CodedError } from '#base/errors.ts';
import { systemEffects } from '#base/io/effects.ts';
import { readPrivateFile } from '#base/io/private-path.ts';

/** A password has at most 72 bytes. The rest allows for whitespace added by an editor. */
const secretBytesMax = 4096;

const endOfText = 0x03;
const endOfTransmission = 0x04;
/** Ctrl-U and Ctrl-W, which the terminal handles itself when it is not in raw mode. */
const [eraseLine, eraseWord] = [0x15, 0x17];
const backspaces: ReadonlySet<number> = new Set([0x08, 0x7f]);
const lineEnds: ReadonlySet<number> = new Set([0x0a, 0x0d]);

/** The first line. */
const firstLine = (bytes: Buffer): string => bytes.toString('utf8').replace(/\r?\n[\s\S]*$/, '');

/** Reads the first line of a private file; `-` is standard input. */
export const readSecretFile = async (path: string): Promise<string> =>
  firstLine(
    path === '-'
      ? await readStandardInput(secretBytesMax)
      : readPrivateFile(path, secretBytesMax, systemEffects.files),
  );

/** Whether there is a terminal to prompt on. */
export const canPrompt = (): boolean => process.stdin.isTTY && process.stderr.isTTY;

/**
 * Prompts for each secret in turn. Echo stays off throughout, which also hides type-ahead.
 *
 * @throws CodedError `usage` on Ctrl-C
 */
export const promptForSecrets = async (
  questions: readonly string[],
): Promise<readonly string[]> => {
  const { stdin, stderr } = process;
  stdin.setRawMode(true);
  try {
    return await readRawLines(questions, (text) => stderr.write(text));
  } finally {
    stdin.setRawMode(false);
    stdin.pause();
  }
};

/** Reads lines in raw mode and handles the keys that erase. */
const readRawLines = (
  questions: readonly string[],
  show: (text: string) => void,
): Promise<readonly string[]> =>
  new Promise((resolve, reject) => {
    const { stdin } = process;
    const lines: string[] = [];
    let lineBytes: number[] = [];
    const finish = (settle: () => void): void => {
      stdin.off('data', onData);
      settle();
    };
    const endLine = (): void => {
      lines.push(Buffer.from(lineBytes).toString('utf8'));
      lineBytes = [];
      show(`\n${questions[lines.length] ?? ''}`);
      if (lines.length === questions.length) finish(() => resolve(lines));
    };
    const onData = (chunk: Buffer): void => {
      for (const byte of chunk) {
        if (lines.length === questions.length) return;
        if (byte === endOfText) {
          show('\n');
          finish(() => reject(new CodedError('usage', 'cancelled; nothing was changed')));
          return;
        }
        if (lineEnds.has(byte) || byte === endOfTransmission) endLine();
        else if (backspaces.has(byte)) lineBytes = dropLastCharacter(lineBytes);
        else if (byte === eraseLine) lineBytes = [];
        else if (byte === eraseWord) lineBytes = dropLastWord(lineBytes);
        else if (lineBytes.length < secretBytesMax) lineBytes.push(byte);
      }
    };
    stdin.on('data', onData);
    stdin.resume();
    show(questions[0] ?? '');
  });

/** Removes the last UTF-8 character. */
const dropLastCharacter = (bytes: readonly number[]): number[] => {
  const text = Array.from(Buffer.from(bytes).toString('utf8'));
  return [...Buffer.from(text.slice(0, -1).join(''))];
};

const dropLastWord = (bytes: readonly number[]): number[] => {
  const text = Buffer.from(bytes).toString('utf8').trimEnd();
  return [...Buffer.from(text.slice(0, text.lastIndexOf(' ') + 1))];
};

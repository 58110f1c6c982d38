// Reads secrets from the terminal, a file or standard input. They are never taken from arguments,
// which other users of the machine can see.
import { createInterface } from 'node:readline';
import { readStandardInput } from '#base/command-line/process-io.ts';
import { CodedError } from '#base/errors.ts';
import { systemEffects } from '#base/io/effects.ts';
import { readPrivateFile } from '#base/io/private-path.ts';
import { textOf } from '#base/text/decode.ts';

/** A password has at most 72 bytes. The rest allows for whitespace added by an editor. */
const secretBytesMax = 4096;

/** Reads the first line of a private file; `-` is standard input. */
export const readSecretFile = async (path: string): Promise<string> => {
  const text =
    path === '-'
      ? textOf(await readStandardInput(secretBytesMax), 'standard input')
      : textOf(readPrivateFile(path, secretBytesMax, systemEffects.files), path);
  return text.replace(/[\r\n].*/s, '');
};

/** Whether there is a terminal to prompt on. */
export const canPrompt = (): boolean => process.stdin.isTTY && process.stderr.isTTY;

/**
 * Prompts for each secret in turn. Echo stays off throughout, which also hides type-ahead.
 *
 * @throws CodedError `usage` on Ctrl-C or Ctrl-D
 */
export const promptForSecrets = async (
  questions: readonly string[],
): Promise<readonly string[]> => {
  // Without an output, readline edits the line and shows nothing of it.
  using input = createInterface({ input: process.stdin, terminal: true, historySize: 0 });
  const lines = input[Symbol.asyncIterator]();
  const secrets: string[] = [];
  for (const question of questions) {
    process.stderr.write(question);
    const line = await lines.next();
    process.stderr.write('\n');
    if (line.done) throw new CodedError('usage', 'cancelled; nothing was changed');
    secrets.push(line.value);
  }
  return secrets;
};

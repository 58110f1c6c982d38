// Asks the operator a question on the terminal.

import { createInterface } from 'node:readline/promises';
import { unescaped } from '#base/command-line/escaped-output.ts';

/** Whether the operator enters "yes". The end of the input counts as "no". */
export const confirm = async (question: string): Promise<boolean> => {
  const terminal = createInterface({ input: process.stdin, output: unescaped(process.stderr) });
  const endOfInput = new Promise<string>((resolve) => terminal.once('close', () => resolve('no')));
  const reply = await Promise.race([terminal.question(`${question}\nyes or no: `), endOfInput]);
  terminal.close();
  return reply.trim().toLowerCase() === 'yes';
};

// The lines of a script with every character as it is: a carriage return or a separator of Unicode
// may stand within a string, and a byte that is no UTF-8 must not be stored as another character.
import { isUtf8 } from 'node:buffer';
import { CodedError } from '#errors.ts';

const lineFeed = 0x0a;

const textOf = (parts: readonly Buffer[], line: number): string => {
  const bytes = Buffer.concat(parts);
  if (isUtf8(bytes)) return bytes.toString();
  throw new CodedError('bad_request', `line ${line} is no UTF-8`, {
    hint: 'Convert the script, for example with: iconv -f latin1 -t utf8',
  });
};

/** @throws CodedError `bad_request` at a line that is no UTF-8 */
export async function* scriptLines(chunks: AsyncIterable<Buffer>): AsyncGenerator<string> {
  let [parts, line]: [Buffer[], number] = [[], 1];
  for await (const chunk of chunks) {
    let from = 0;
    for (let end = chunk.indexOf(lineFeed); end >= 0; end = chunk.indexOf(lineFeed, from)) {
      yield textOf([...parts, chunk.subarray(from, end)], line);
      [parts, line, from] = [[], line + 1, end + 1];
    }
    parts.push(chunk.subarray(from));
  }
  yield textOf(parts, line);
}

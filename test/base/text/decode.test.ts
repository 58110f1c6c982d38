// Tests the one way in which a person's file becomes text.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { FileDecoder, textOf } from '#base/text/decode.ts';
import { encodings } from '#test/support/encodings.ts';

const text = 'one\r\ncafé € \u{1f600} \ufffd\nthree';

const decodeInChunks = (bytes: Buffer, size: number) => {
  const decoder = new FileDecoder((line, reason) => new Error(`${line}: ${reason}`));
  let decoded = '';
  try {
    for (let at = 0; at < bytes.length; at += size)
      for (const part of decoder.decode(bytes.subarray(at, at + size))) decoded += part;
    for (const part of decoder.decode()) decoded += part;
    return { decoded };
  } catch (error) {
    return { decoded, fault: (error as Error).message };
  }
};

test('UTF-8 and UTF-16 give the same text without the mark, wherever the chunks are cut', () => {
  for (const encode of Object.values(encodings)) {
    for (const size of [1, 2, 3, 5, 1000])
      assert.deepEqual(decodeInChunks(encode(text), size), { decoded: text });
    for (const short of ['', 'a']) assert.equal(textOf(encode(short), 'f'), short);
  }
});

test('Windows-1252 is refused with its line and the conversion, after the text before it', () => {
  const bytes = Buffer.concat([Buffer.from(`${text}\ncaf`), Buffer.from('é!\nmore', 'latin1')]);
  for (const size of [1, 2, 7, 1000]) {
    const { decoded, fault = '' } = decodeInChunks(bytes, size);
    assert.equal(decoded, `${text}\ncaf`);
    assert.match(fault, /^4: is not valid UTF-8.*iconv -f WINDOWS-1252 -t UTF-8/);
  }
});

test('a file that ends inside a character, and UTF-16 without its mark, are refused', () => {
  for (const encode of Object.values(encodings)) {
    const cut = encode('a\n€').subarray(0, -1);
    assert.throws(() => textOf(cut, 'f'), { code: 'bad_request', message: /^f: line 2 / });
  }
  assert.throws(() => textOf(Buffer.from('a,b\n', 'utf16le'), 'f'), /iconv -f UTF-16LE/);
});

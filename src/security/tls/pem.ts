// The only reader of PEM (RFC 7468). It accepts what scripts, editors and variables make of such
// text, and encodes each block again. OpenSSL gets only that result, so the two cannot disagree on
// what a file holds.

import { CodedError } from '#base/errors.ts';
import { textOf } from '#base/text/decode.ts';
import { childElementsOf, firstElementIn } from './der-elements.ts';

export interface PemBlock {
  /** For example `CERTIFICATE`. */
  readonly label: string;
  readonly bytes: Buffer;
  /** The block as OpenSSL reads it, with a final line break. */
  readonly pem: string;
  /** It is a key with a passphrase, in PKCS#8 or in OpenSSL's older form. */
  readonly isEncrypted: boolean;
}

/** A PEM block, with lines of 64 characters. */
export const encodePem = (label: string, bytes: Buffer): string => {
  const lines = bytes.toString('base64').replace(/.{1,64}/g, '$&\n');
  return `-----BEGIN ${label}-----\n${lines}-----END ${label}-----\n`;
};

const boundary = /-----(BEGIN|END) ([A-Z\d #]{1,40})-----/g;

/** Undefined unless the body is base64. JSON and variables have `\n` for a line break. */
const blockFrom = (label: string, body: string): PemBlock | undefined => {
  if (body.includes('Proc-Type: 4,ENCRYPTED')) {
    const pem = `-----BEGIN ${label}-----\n${body.trim()}\n-----END ${label}-----\n`;
    return { label, bytes: Buffer.alloc(0), pem, isEncrypted: true };
  }
  const base64 = body.replace(/\\[rn]|\s/g, '');
  if (!/^[A-Za-z\d+/]*={0,2}$/.test(base64)) return undefined;
  const bytes = Buffer.from(base64, 'base64');
  const isEncrypted = label === 'ENCRYPTED PRIVATE KEY';
  return { label, bytes, pem: encodePem(label, bytes), isEncrypted };
};

/** The intact blocks of a text, and the rest of it. It never throws, and takes linear time. */
const cutPem = (text: string): { readonly blocks: readonly PemBlock[]; readonly rest: string } => {
  const blocks: PemBlock[] = [];
  let rest = '';
  let restStart = 0;
  let begin: RegExpExecArray | undefined;
  for (const match of text.matchAll(boundary)) {
    const [line, kind, label = ''] = match;
    const block =
      kind === 'END' && begin?.[2] === label
        ? blockFrom(label, text.slice(begin.index + begin[0].length, match.index))
        : undefined;
    if (begin !== undefined && block !== undefined) {
      blocks.push(block);
      rest += `${text.slice(restStart, begin.index)}\n`;
      restStart = match.index + line.length;
    }
    begin = kind === 'BEGIN' ? match : undefined;
  }
  return { blocks, rest: rest + text.slice(restStart) };
};

/** The intact blocks of a text, which may be untrusted. For a file, see {@link pemFrom}. */
export const pemBlocksIn = (text: string): readonly PemBlock[] => cutPem(text).blocks;

/** The bytes of the first block, or none. */
export const decodePem = (text: string): Buffer => pemBlocksIn(text)[0]?.bytes ?? Buffer.alloc(0);

/** The certificates of a text, each without its final line break. */
export const certificateBlocksIn = (text: string): readonly string[] =>
  pemBlocksIn(text)
    .filter(({ label }) => label === 'CERTIFICATE')
    .map(({ pem }) => pem.trimEnd());

/**
 * What a damaged block leaves: a boundary, the start of one at the end of the file, or the dashes
 * of an ASCII file that was appended to one in UTF-16.
 */
const remains = /-----(?:BEGIN|END)|\n-{1,5}(?:B|BE|BEG|BEGI)?$|\u2d2d{2}/;

const sequenceTag = 0x30;
const pkcs12Version = Buffer.of(2, 1, 3);

const refuseBinary = (bytes: Buffer, name: string): void => {
  const element = firstElementIn(bytes);
  const fields = childElementsOf(element);
  if (element?.tag !== sequenceTag || element.encoding.length !== bytes.length) return;
  const [form, command] = fields[0]?.encoding.equals(pkcs12Version)
    ? ['PKCS#12', 'pkcs12 -nodes']
    : [
        'DER',
        `${fields[0]?.tag === sequenceTag && fields.length > 2 ? 'x509' : 'pkey'} -inform DER`,
      ];
  throw new CodedError('certificate_invalid', `${name} is in ${form} format, not PEM`, {
    hint: `Convert it with: openssl ${command} -in FILE -out NEW_FILE`,
  });
};

const decode = (bytes: Buffer, name: string): string => {
  refuseBinary(bytes, name);
  // Without a NUL it is not UTF-16. Blocks are ASCII, so a comment may be in any other encoding.
  if (!bytes.includes(0)) return bytes.toString('latin1');
  try {
    return textOf(bytes, name);
  } catch (cause) {
    throw new CodedError('certificate_invalid', `${name} is not PEM, or is cut off`, {
      hint: 'It must be text, all in UTF-8 or all in UTF-16 with a byte order mark. Convert DER with: openssl x509 -inform DER -in FILE -out NEW_FILE',
      cause,
    });
  }
};

/**
 * The blocks of a file, in the form that OpenSSL reads. Empty if it has none.
 *
 * @param name what the error calls the file
 * @throws CodedError `certificate_invalid` if it is binary, or a block is cut off or damaged
 */
export const pemFrom = (bytes: Buffer, name: string): string => {
  const { blocks, rest } = cutPem(decode(bytes, name));
  if (!remains.test(rest)) return blocks.map(({ pem }) => pem).join('');
  throw new CodedError(
    'certificate_invalid',
    `${name} has a PEM block that is cut off or damaged`,
    {
      hint: 'Copy the original file again.',
    },
  );
};

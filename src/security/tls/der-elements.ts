// Cuts DER into its elements, without interpreting them. This is all that is ever done with a
// certificate that no CA has signed. Node's functions for certificates can abort the process on
// malformed ones. node-forge descends into every field, and reads some encodings differently from
// OpenSSL, so it could find another key than the one that a handshake has proved.

export interface DerElement {
  /** The identifier octet: class, form and number. */
  readonly tag: number;
  readonly content: Buffer;
  /** The whole element: its tag, its length and its content. */
  readonly encoding: Buffer;
}

/** From X.690, 8.1.2.4 and 8.1.3.5. */
const longTag = 0x1f;
const longLength = 0x80;
/** Enough for 16 MiB, the most that a TLS handshake message can hold. */
const lengthBytesMax = 3;

/** The tag of `[number] EXPLICIT`. */
export const explicitTag = (number: number): number => 0xa0 + number;

/** The element at the start of `bytes`. Undefined if it is cut short or has an unusual header. */
export const firstElementIn = (bytes: Buffer): DerElement | undefined => {
  const [tag, lengthByte] = bytes;
  if (tag === undefined || lengthByte === undefined) return undefined;
  const isIndefinite = lengthByte === longLength;
  if ((tag & longTag) === longTag || isIndefinite) return undefined;
  // A byte below `longLength` is the length. One above it says how many bytes of length follow.
  const lengthBytes = Math.max(0, lengthByte - longLength);
  const start = 2 + lengthBytes;
  if (lengthBytes > lengthBytesMax || start > bytes.length) return undefined;
  const contentBytes = lengthBytes === 0 ? lengthByte : bytes.readUIntBE(2, lengthBytes);
  const end = start + contentBytes;
  if (end > bytes.length) return undefined;
  return { tag, content: bytes.subarray(start, end), encoding: bytes.subarray(0, end) };
};

/** The elements directly inside `parent`. Empty if it is missing or one of them is malformed. */
export const childElementsOf = (parent: DerElement | undefined): readonly DerElement[] => {
  const children: DerElement[] = [];
  let rest = parent?.content;
  while (rest !== undefined && rest.length > 0) {
    const child = firstElementIn(rest);
    if (child === undefined) return [];
    children.push(child);
    rest = rest.subarray(child.encoding.length);
  }
  return children;
};

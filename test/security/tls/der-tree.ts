// DER as a tree that can be edited into something malformed, and encoded with correct lengths.
import { createPublicKey, type KeyObject } from 'node:crypto';
import { childElementsOf, type DerElement, firstElementIn } from '#security/tls/der-elements.ts';

/** Its content is `bytes`, followed by `children`. */
export interface DerNode {
  tag: number;
  bytes: Buffer;
  children: DerNode[];
  /** BER's other ways to encode a length, which OpenSSL accepts. */
  length?: 'padded' | 'indefinite';
}

export const constructed = 0x20;
const octetString = 4;

export const derNode = (
  tag: number,
  bytes: Buffer = Buffer.of(),
  children: DerNode[] = [],
): DerNode => ({ tag, bytes, children });

/** An OCTET STRING is opened too, since that is where an extension has its value. */
const nodeOf = (element: DerElement): DerNode => {
  const { tag, content } = element;
  const children =
    tag & constructed || tag === octetString ? childElementsOf(element).map(nodeOf) : [];
  return derNode(tag, children.length > 0 ? Buffer.of() : Buffer.from(content), children);
};

export const parseTree = (der: Buffer): DerNode => {
  const element = firstElementIn(der);
  return element === undefined ? derNode(octetString, der) : nodeOf(element);
};

export const encodeTree = ({ tag, bytes, children, length }: DerNode): Buffer => {
  const content = Buffer.concat([bytes, ...children.map(encodeTree)]);
  if (length === 'indefinite')
    return Buffer.concat([Buffer.of(tag, 0x80), content, Buffer.of(0, 0)]);
  const size = content.length;
  const digits = size < 0x100 ? [size] : [size >> 8, size];
  if (length === 'padded') digits.unshift(0);
  const header = size < 0x80 && length === undefined ? digits : [0x80 + digits.length, ...digits];
  return Buffer.concat([Buffer.of(tag, ...header), content]);
};

/** The descendant that is reached by taking the child with each index in turn. */
export const nodeAt = (root: DerNode, ...path: readonly number[]): DerNode =>
  path.reduce((parent, index) => {
    const child = parent.children[index];
    if (child === undefined) throw new Error(`there is no element at ${path.join('.')}`);
    return child;
  }, root);

/** Positions in the signed part of a certificate (RFC 5280, 4.1). */
export const field = { issuer: 3, subject: 5, publicKey: 6 };

/** A copy of a certificate that names the public half of `key`. Its signature is now wrong. */
export const withKey = (der: Buffer, key: KeyObject): DerNode => {
  const certificate = parseTree(der);
  const spki = createPublicKey(key).export({ type: 'spki', format: 'der' });
  nodeAt(certificate, 0).children[field.publicKey] = parseTree(spki);
  return certificate;
};

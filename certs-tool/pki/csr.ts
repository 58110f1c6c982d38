// Creates and validates certificate signing requests (RFC 2986). Only the public key of a CSR is
// copied to a certificate. A CSR that asks for another identity or for CA rights is rejected,
// because its sender is either misconfigured or hostile.

import { createPublicKey, type KeyObject, verify } from 'node:crypto';
import { escapeUntrusted } from '#certs-tool/messages.ts';
import {
  isSupportedAlgorithm,
  leafName,
  parseName,
  signDer,
} from '#certs-tool/x509/certificate.ts';
import {
  DerError,
  type DerNode,
  decodeAlignedBitString,
  decodeObjectIdentifier,
  decodeSequence,
  decodeSmallInteger,
  encodePem,
  expectTag,
  objectIdentifier,
  parseDer,
  parsePem,
  sequence,
  setOf,
  smallInteger,
  tagged,
  tagSet,
} from '#certs-tool/x509/der.ts';
import {
  type ParsedExtensions,
  parseExtensions,
  subjectAltName,
} from '#certs-tool/x509/extensions.ts';
import { parseHosts } from '#certs-tool/x509/host.ts';
import {
  isP256,
  newKeyPair,
  parsePrivateKey,
  publicKeyInfo,
  publicKeyPinOf,
} from '#certs-tool/x509/key-pair.ts';
import { oidExtensionRequest } from '#certs-tool/x509/oid.ts';
import { CodedError } from '#errors.ts';
import type { ClusterId } from '#identity/names.ts';
import { type Holder, holderUri } from './holder.ts';

/** Checked before parsing. A typical CSR is under 1 KiB. */
export const requestTextBytesMax = 16 * 1024;

export type RequestRefusal =
  | 'too_large'
  | 'malformed'
  | 'key_type'
  | 'bad_signature'
  | 'asks_for_authority'
  | 'two_uris'
  | 'other_name';

/** The requested `hosts` are for display only and are never certified automatically. */
export type CsrValidation =
  | {
      readonly kind: 'accepted';
      /** SPKI as PEM. */
      readonly publicKey: string;
      readonly keyPin: string;
      readonly hosts: readonly string[];
    }
  | { readonly kind: 'refused'; readonly reason: RequestRefusal; readonly message: string };

export interface CsrOptions {
  readonly cluster: ClusterId;
  readonly holder: Holder;
  /** Empty for a user. */
  readonly hosts: readonly string[];
  /** An existing P-256 key as PKCS#8 PEM. If omitted, a key is generated. */
  readonly key?: string;
}

/**
 * Returns a CSR and its private key, both as PEM.
 *
 * @throws CodedError `config_invalid` for an invalid host, `certificate_invalid` for an invalid key
 */
export const createCsr = (options: CsrOptions): { request: string; key: string } => {
  const key = options.key ?? newKeyPair().key;
  const privateKey = parsePrivateKey(key);
  const hosts = options.hosts.length === 0 ? [] : parseHosts(options.hosts);
  const names = subjectAltName(holderUri(options.holder, options.cluster), hosts);
  const info = sequence(
    smallInteger(0),
    leafName(options.holder.name),
    publicKeyInfo(createPublicKey(privateKey)),
    tagged(0, sequence(objectIdentifier(oidExtensionRequest), setOf(sequence(names)))),
  );
  return { request: encodePem('CERTIFICATE REQUEST', signDer(info, privateKey)), key };
};

const refusal = (reason: RequestRefusal, message: string): CsrValidation => ({
  kind: 'refused',
  reason,
  message,
});

interface ParsedCsr {
  readonly commonName: string | undefined;
  readonly extensions: ParsedExtensions;
  readonly keyInfo: DerNode;
  readonly hasSupportedAlgorithm: boolean;
  readonly toBeSigned: Buffer;
  readonly signature: Buffer;
}

const requestedExtensions = (attributes: DerNode): ParsedExtensions => {
  const requests = attributes.children
    .map(decodeSequence)
    .filter(([oid]) => decodeObjectIdentifier(oid) === oidExtensionRequest);
  if (requests.length > 1) throw new DerError('duplicate extensionRequest attribute');
  const values = requests[0] === undefined ? [] : expectTag(requests[0][1], tagSet).children;
  if (requests.length === 1 && values.length !== 1)
    throw new DerError('invalid extensionRequest attribute');
  return parseExtensions(values[0]);
};

const parseFields = (der: Buffer): ParsedCsr => {
  const [info, algorithm, signature, ...extra] = decodeSequence(parseDer(der));
  const [version, subject, keyInfo, attributes, ...rest] = decodeSequence(info);
  if (info === undefined || keyInfo === undefined || extra.length + rest.length > 0) {
    throw new DerError('invalid CSR structure');
  }
  if (decodeSmallInteger(version) !== 0) throw new DerError('unsupported version');
  return {
    commonName: parseName(subject).commonName,
    extensions: requestedExtensions(expectTag(attributes, 0xa0)),
    keyInfo,
    hasSupportedAlgorithm: isSupportedAlgorithm(algorithm),
    toBeSigned: info.bytes,
    signature: decodeAlignedBitString(signature),
  };
};

const parseKeyInfo = (keyInfo: DerNode): KeyObject | undefined => {
  try {
    return createPublicKey({ key: keyInfo.bytes, format: 'der', type: 'spki' });
  } catch {
    return undefined;
  }
};

const shownCharactersMax = 120;
const printable = (text: string): string => escapeUntrusted(text.slice(0, shownCharactersMax));

const checkRequestedIdentity = (
  { commonName, extensions }: ParsedCsr,
  holder: Holder,
  cluster: ClusterId,
): CsrValidation | undefined => {
  const { authority, keyUsage, uris, otherNames } = extensions;
  if (authority || keyUsage.includes('keyCertSign') || keyUsage.includes('cRLSign')) {
    return refusal('asks_for_authority', 'it requests CA rights');
  }
  if (uris.length > 1) return refusal('two_uris', 'it requests more than one identity');
  const [uri] = uris;
  if (uri !== undefined && uri !== holderUri(holder, cluster)) {
    return refusal(
      'other_name',
      `it requests the identity of another holder or cluster: ${printable(uri)}`,
    );
  }
  if (otherNames > 0) return refusal('other_name', 'it requests an unsupported type of name');
  if (holder.kind !== 'https' && commonName !== undefined && commonName !== holder.name) {
    return refusal(
      'other_name',
      `its common name is ${printable(commonName)}, expected ${holder.name}`,
    );
  }
  return undefined;
};

const validateParsed = (csr: ParsedCsr, holder: Holder, cluster: ClusterId): CsrValidation => {
  const publicKey = parseKeyInfo(csr.keyInfo);
  if (publicKey === undefined || !isP256(publicKey)) {
    return refusal('key_type', 'its key is not an ECDSA P-256 key');
  }
  if (!csr.hasSupportedAlgorithm || !verify('sha256', csr.toBeSigned, publicKey, csr.signature)) {
    return refusal('bad_signature', 'it is not signed by its own key with ECDSA and SHA-256');
  }
  return (
    checkRequestedIdentity(csr, holder, cluster) ?? {
      kind: 'accepted',
      publicKey: publicKey.export({ type: 'spki', format: 'pem' }).toString(),
      keyPin: publicKeyPinOf(publicKey),
      hosts: csr.extensions.hosts,
    }
  );
};

/**
 * Parses a CSR for display, without validating it.
 *
 * @throws CodedError `certificate_invalid` if it is malformed
 */
export const parseCsr = (
  der: Buffer,
): Pick<ParsedCsr, 'commonName' | 'extensions'> & { readonly keyPin: string | undefined } => {
  try {
    const csr = parseFields(der);
    const key = parseKeyInfo(csr.keyInfo);
    return { ...csr, keyPin: key === undefined ? undefined : publicKeyPinOf(key) };
  } catch (cause) {
    if (!(cause instanceof DerError)) throw cause;
    throw new CodedError('certificate_invalid', `a request cannot be read: ${cause.message}`, {
      cause,
    });
  }
};

/**
 * Validates a CSR against the holder that the caller intends to certify.
 *
 * @param pem untrusted input of any size
 */
export const validateCsr = (pem: string, holder: Holder, cluster: ClusterId): CsrValidation => {
  if (pem.length > requestTextBytesMax) return refusal('too_large', 'it is larger than 16 KiB');
  const [block, second] = parsePem(pem);
  if (
    block === undefined ||
    second !== undefined ||
    !/^(NEW )?CERTIFICATE REQUEST$/.test(block.label)
  ) {
    return refusal('malformed', 'expected exactly one PEM certificate request');
  }
  try {
    return validateParsed(parseFields(block.bytes), holder, cluster);
  } catch (error) {
    if (error instanceof DerError) return refusal('malformed', `it is malformed: ${error.message}`);
    throw error;
  }
};

// Creates and validates certificate signing requests (RFC 2986). Only the public key of a CSR is
// copied to a certificate. A CSR that asks for another identity or for CA rights is rejected,
// because its sender is either misconfigured or hostile.

import { type KeyObject, verify, type X509Certificate } from 'node:crypto';
import forge from 'node-forge';
import { CodedError } from '#base/errors.ts';
import type { ClusterId } from '#base/identity/names.ts';
import {
  buildRequest,
  derOf,
  ecdsaWithSha256,
  fieldsOf,
  sequenceOf,
  withSignature,
} from '#security/tls/build-certificate.ts';
import { leafRefusal, parseCertificateDer } from '#security/tls/certificate.ts';
import { pemBlocksIn } from '#security/tls/pem.ts';
import { altNamesExtension, type Holder, holderUri } from './holder.ts';
import { parseHost } from './host.ts';
import { altNamesOf, commonNameOf, escapeUntrusted, isP256, parsePrivateKey } from './parse.ts';

const { asn1 } = forge;

declare module 'node-forge' {
  namespace asn1 {
    function fromDer(bytes: string, options: { decodeBitStrings: boolean }): Asn1;
  }
}

/**
 * Returns a CSR for a private key, both as PEM.
 *
 * @throws CodedError `config_invalid` for an invalid host, `certificate_invalid` for an invalid key
 */
export const createCsr = (
  holder: Holder,
  cluster: ClusterId,
  hosts: readonly string[],
  key: string,
): string => {
  const allHosts = hosts.length === 0 && holder.kind === 'https' ? [holder.name] : hosts;
  const names = altNamesExtension(holder, cluster, allHosts.map(parseHost));
  return buildRequest({ CN: holder.name }, [names], parsePrivateKey(key));
};

/** Checked before parsing. A typical CSR is under 1 KiB. */
const csrBytesMax = 16 * 1024;

const csrError = (reason: string, cause?: unknown): CodedError =>
  new CodedError('certificate_invalid', `the request is refused: ${reason}`, {
    cause,
    hint: 'Create it again with `stockade join` or `stockade-certs csr`. If it came with a join token, the token may have leaked.',
  });

/**
 * Checks a CSR's signature, and returns its subject, key and extensions. node:crypto cannot read a
 * CSR, so they are wrapped in a certificate, whose other fields mean nothing.
 *
 * @param pem untrusted input of any size
 * @throws CodedError `certificate_invalid`
 */
export const parseCsr = (pem: string): X509Certificate => {
  if (pem.length > csrBytesMax) throw csrError('it is larger than 16 KiB');
  const [block, ...others] = pemBlocksIn(pem);
  if (block?.label.endsWith('CERTIFICATE REQUEST') !== true || others.length > 0) {
    throw csrError('expected exactly one PEM certificate request');
  }
  const der = block.bytes;
  const { content, signature, requested, publicKey } = splitCsr(der);
  if (!isP256(publicKey)) throw csrError('its key is not an ECDSA P-256 key');
  const bytes = Buffer.from(bytesOf(signature).slice(1), 'latin1');
  // Comparing with our own encoding rejects other algorithms and non-canonical input.
  const isSigned =
    withSignature(content, bytes).equals(der) && verify('sha256', derOf(content), publicKey, bytes);
  if (!isSigned) throw csrError('it is not signed by its own key with ECDSA and SHA-256');
  return requested;
};

/** The content of a primitive value, as a byte string. */
const bytesOf = (value: forge.asn1.Asn1 | undefined): string =>
  typeof value?.value === 'string' ? value.value : '';

const splitCsr = (der: Buffer) => {
  try {
    const options = { decodeBitStrings: false };
    const [content, , signature] = fieldsOf(asn1.fromDer(der.toString('latin1'), options));
    const [, subject, keyInfo, attributes] = fieldsOf(content);
    if (!content || !signature || !subject || !keyInfo) throw new Error('a field is missing');
    const extensions = fieldsOf(attributes)
      .map(fieldsOf)
      .filter(([type]) => asn1.derToOid(bytesOf(type)) === forge.pki.oids['extensionRequest'])
      .flatMap(([, values]) => fieldsOf(values).flatMap(fieldsOf));
    const types = new Set(extensions.map((extension) => fieldsOf(extension)[0]?.value));
    if (types.size < extensions.length) throw new Error('an extension occurs twice');
    const requested = wrapInCertificate(subject, keyInfo, extensions);
    return { content, signature, requested, publicKey: requested.publicKey };
  } catch (cause) {
    throw csrError('it is malformed', cause);
  }
};

const wrapInCertificate = (
  subject: forge.asn1.Asn1,
  keyInfo: forge.asn1.Asn1,
  extensions: readonly forge.asn1.Asn1[],
): X509Certificate => {
  const { UNIVERSAL, CONTEXT_SPECIFIC } = asn1.Class;
  const two = asn1.create(UNIVERSAL, asn1.Type.INTEGER, false, '\x02');
  const time = asn1.create(UNIVERSAL, asn1.Type.UTCTIME, false, '700101000000Z');
  const content = sequenceOf([
    asn1.create(CONTEXT_SPECIFIC, 0, true, [two]),
    two,
    ecdsaWithSha256,
    subject,
    sequenceOf([time, time]),
    subject,
    keyInfo,
    asn1.create(CONTEXT_SPECIFIC, 3, true, [sequenceOf(extensions)]),
  ]);
  return parseCertificateDer(withSignature(content, Buffer.alloc(0)));
};

const printable = (text: string): string => escapeUntrusted(text.slice(0, 120));

/**
 * Validates a CSR against the holder that the caller intends to certify. The hosts that it requests
 * are returned for display only.
 *
 * @throws CodedError `certificate_invalid`
 */
export const validateCsr = (
  pem: string,
  holder: Holder,
  cluster: ClusterId,
): { readonly publicKey: KeyObject; readonly hosts: readonly string[] } => {
  const requested = parseCsr(pem);
  if (leafRefusal(requested, []) !== undefined) {
    throw csrError('it requests CA rights or a key that cannot sign');
  }
  const { uris, hosts, hasOthers } = altNamesOf(requested);
  if (uris.length > 1) throw csrError('it requests more than one identity');
  const [uri] = uris;
  if (uri !== undefined && uri !== holderUri(holder, cluster)) {
    throw csrError(`it requests the identity of another holder or cluster: ${printable(uri)}`);
  }
  if (hasOthers) throw csrError('it requests an unsupported type of name');
  const commonName = commonNameOf(requested.subject);
  if (holder.kind !== 'https' && commonName !== '' && commonName !== holder.name) {
    throw csrError(`its common name is ${printable(commonName)}, expected ${holder.name}`);
  }
  return { publicKey: requested.publicKey, hosts: hosts.map(escapeUntrusted) };
};

// `list` prints the inventory. `inspect` prints the contents of a PEM file without validating it.

import { createPublicKey } from 'node:crypto';
import { readIssued, readRevoked } from '#certs-tool/ca/inventory.ts';
import { escapeUntrusted, formatDate, formatFields } from '#certs-tool/messages.ts';
import { parseCrl } from '#certs-tool/pki/crl.ts';
import { parseCsr } from '#certs-tool/pki/csr.ts';
import { formatHolder, holderOf } from '#certs-tool/pki/holder.ts';
import { parseCertificate } from '#certs-tool/x509/certificate.ts';
import { encodePem, type PemBlock, parsePem } from '#certs-tool/x509/der.ts';
import { keyPinOf, parsePrivateKey, publicKeyPinOf } from '#certs-tool/x509/key-pair.ts';
import { oidClientAuth, oidServerAuth } from '#certs-tool/x509/oid.ts';
import { CodedError } from '#errors.ts';
import { formatTableLines } from '#text/table.ts';
import { authorityOption, type Command, openSelectedAuthority } from './command.ts';

export const list: Command = {
  name: 'list',
  parameters: '',
  summary: 'list all issued certificates and their status',
  example: 'list --json',
  failure: 'cannot list certificates',
  options: { authority: authorityOption },
  run: (input, machine) => {
    const directory = openSelectedAuthority(input, machine);
    const revoked = new Set(readRevoked(directory, machine).map(({ serial }) => serial));
    const now = machine.now();
    const rows = readIssued(directory, machine).map((record) => {
      const validity = record.notAfter <= now ? 'expired' : 'active';
      return { ...record, state: revoked.has(record.serial) ? 'revoked' : validity };
    });
    return {
      data: rows,
      lines: formatTableLines(
        rows.map((row) => [
          row.serial,
          row.state,
          formatDate(row.notAfter),
          `g${row.generation}`,
          row.holder,
        ]),
      ),
    };
  },
};

interface Section {
  readonly heading: string;
  readonly rows: Readonly<Record<string, string | undefined>>;
}

const commaList = (texts: readonly string[]): string | undefined =>
  texts.length === 0 ? undefined : texts.map(escapeUntrusted).join(', ');

const purposeName = (oid: string): string => {
  if (oid === oidServerAuth) return 'serverAuth';
  return oid === oidClientAuth ? 'clientAuth' : oid;
};

const describeCertificate = (pem: string): Section => {
  const cert = parseCertificate(pem);
  const { extensions, subject, issuer } = cert;
  const holder = holderOf(cert)?.holder;
  const { pathLength } = extensions;
  return {
    heading: 'certificate',
    rows: {
      holder: holder === undefined ? undefined : formatHolder(holder),
      subject: escapeUntrusted(subject.commonName ?? ''),
      issuer: escapeUntrusted(issuer.commonName ?? ''),
      serial: cert.serial,
      'valid from': formatDate(cert.notBefore),
      'valid until': formatDate(cert.notAfter),
      ca: extensions.authority ? `yes, path length ${pathLength ?? 'unbounded'}` : 'no',
      'key usage': commaList(extensions.keyUsage),
      purposes: commaList(extensions.purposes.map(purposeName)),
      uri: commaList(extensions.uris),
      hosts: commaList(extensions.hosts),
      'key id': extensions.keyId,
      'issuer key': extensions.authorityKeyId,
      'key pin': keyPinOf(pem),
    },
  };
};

const describeCsr = (block: PemBlock): Section => {
  const { commonName, extensions, keyPin } = parseCsr(block.bytes);
  return {
    heading: 'certificate request',
    rows: {
      subject: escapeUntrusted(commonName ?? ''),
      ca: extensions.authority ? 'requested' : 'no',
      uri: commaList(extensions.uris),
      hosts: commaList(extensions.hosts),
      'key pin': keyPin,
    },
  };
};

const describeCrl = (block: PemBlock): Section => {
  const crl = parseCrl(block);
  return {
    heading: 'revocation list',
    rows: {
      issuer: escapeUntrusted(crl.issuer.commonName ?? ''),
      'issuer key': crl.authorityKeyId,
      number: crl.number?.toString(),
      'valid from': formatDate(crl.thisUpdate),
      'valid until': formatDate(crl.nextUpdate),
      revoked: commaList(crl.serials) ?? 'none',
    },
  };
};

const describeKey = (block: PemBlock): Section => {
  const key = parsePrivateKey(encodePem(block.label, block.bytes));
  return {
    heading: 'private key (not shown)',
    rows: { 'key pin': publicKeyPinOf(createPublicKey(key)) },
  };
};

const describeBlock = (block: PemBlock): Section => {
  switch (block.label) {
    case 'CERTIFICATE':
      return describeCertificate(encodePem(block.label, block.bytes));
    case 'CERTIFICATE REQUEST':
      return describeCsr(block);
    case 'X509 CRL':
      return describeCrl(block);
    case 'PRIVATE KEY':
      return describeKey(block);
    case 'STOCKADE SEALED KEY':
      return { heading: 'encrypted private key', rows: {} };
    default:
      return { heading: `${block.label.toLowerCase()} (unsupported)`, rows: {} };
  }
};

export const inspect: Command = {
  name: 'inspect',
  parameters: 'FILE',
  summary: 'show the contents of a certificate, CSR, CRL or key file',
  example: 'inspect certs/n1/node.crt',
  failure: 'cannot inspect the file',
  argument: '<FILE>',
  options: {},
  run: (input, machine) => {
    const [file = ''] = input.args;
    const blocks = parsePem(machine.files.readText(file));
    if (blocks.length === 0) {
      throw new CodedError('certificate_invalid', `${file} contains no PEM data`, {
        hint: 'specify a .crt, .csr, .crl or .key file',
      });
    }
    const sections = blocks.map(describeBlock);
    return {
      data: sections.map(({ heading, rows }) => ({ type: heading, ...rows })),
      lines: sections.flatMap(({ heading, rows }) => formatFields(heading, rows)),
    };
  },
};

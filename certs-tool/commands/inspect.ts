// `list` prints the inventory. `inspect` prints the contents of a PEM file.

import { createPublicKey, type X509Certificate } from 'node:crypto';
import { Command } from '@commander-js/extra-typings';
import { CodedError } from '#base/errors.ts';
import { formatTableLines } from '#base/text/table.ts';
import { AuthorityDirectory } from '#certs-tool/ca/directory.ts';
import { readPemFile } from '#certs-tool/files.ts';
import { parseCsr } from '#certs-tool/pki/csr.ts';
import { formatHolder, holderOf } from '#certs-tool/pki/holder.ts';
import {
  altNamesOf,
  commonNameOf,
  escapeUntrusted,
  parseCertificate,
  parsePrivateKey,
} from '#certs-tool/pki/parse.ts';
import { keyPinOf, publicKeyPinOf, purpose } from '#security/tls/certificate.ts';
import { type PemBlock, pemBlocksIn } from '#security/tls/pem.ts';
import { authorityOption, jsonOption } from './options.ts';
import { formatDate, formatFields, printReport } from './report.ts';

export const list = new Command('list')
  .description('list all issued certificates and their status')
  .addOption(authorityOption)
  .addOption(jsonOption)
  .action((options) => {
    const directory = AuthorityDirectory.open(options.authority);
    const revoked = directory.withdrawnSerials();
    const rows = directory.issued.read().map((record) => {
      const validity = Date.parse(record.notAfter) <= Date.now() ? 'expired' : 'active';
      return { ...record, state: revoked.has(record.serial) ? 'revoked' : validity };
    });
    const table = rows.map(({ serial, state, notAfter, generation, holder }) => [
      serial,
      state,
      formatDate(notAfter),
      `g${generation}`,
      holder,
    ]);
    printReport(options, { data: rows, lines: formatTableLines(table) });
  });

type Section = { readonly type: string } & Readonly<Record<string, string | undefined>>;

const commaList = (texts: readonly string[]): string | undefined =>
  texts.length === 0 ? undefined : escapeUntrusted(texts.join(', '));

const purposeName = (oid: string): string =>
  Object.entries(purpose).find(([, value]) => value === oid)?.[0] ?? oid;

/** The fields that certificates and requests have in common. */
const describeSubject = (certificate: X509Certificate) => {
  const { uris, hosts } = altNamesOf(certificate);
  return {
    subject: escapeUntrusted(commonNameOf(certificate.subject)),
    ca: certificate.ca ? 'yes' : 'no',
    purposes: commaList((certificate.keyUsage ?? []).map(purposeName)),
    uri: commaList(uris),
    hosts: commaList(hosts),
    'key pin': keyPinOf(certificate),
  };
};

const describeCertificate = (certificate: X509Certificate): Section => {
  const holder = holderOf(certificate);
  return {
    type: 'certificate',
    holder: holder === undefined ? undefined : escapeUntrusted(formatHolder(holder)),
    issuer: escapeUntrusted(commonNameOf(certificate.issuer)),
    serial: certificate.serialNumber.toLowerCase(),
    'valid from': formatDate(certificate.validFromDate),
    'valid until': formatDate(certificate.validToDate),
    ...describeSubject(certificate),
  };
};

const describeBlock = ({ pem, label, isEncrypted }: PemBlock): Section => {
  if (isEncrypted) return { type: 'encrypted private key' };
  switch (label) {
    case 'CERTIFICATE':
      return describeCertificate(parseCertificate(pem));
    case 'CERTIFICATE REQUEST':
      return { type: 'certificate request', ...describeSubject(parseCsr(pem)) };
    case 'PRIVATE KEY': {
      const keyPin = publicKeyPinOf(createPublicKey(parsePrivateKey(pem)));
      return { type: 'private key (not shown)', 'key pin': keyPin };
    }
    case 'STOCKADE SEALED KEY':
      return { type: 'encrypted private key' };
    default:
      return { type: `${label.toLowerCase()} (unsupported)` };
  }
};

export const inspect = new Command('inspect')
  .description('show the contents of a certificate, CSR or key file')
  .argument('<FILE>', 'a PEM file')
  .addOption(jsonOption)
  .action((file, options) => {
    const sections = pemBlocksIn(readPemFile(file)).map(describeBlock);
    if (sections.length === 0) {
      throw new CodedError('certificate_invalid', `${file} contains no PEM data`, {
        hint: 'specify a .crt, .csr or .key file',
      });
    }
    const lines = sections.flatMap(({ type, ...rows }) => formatFields(type, rows));
    printReport(options, { data: sections, lines });
  });

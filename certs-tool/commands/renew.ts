// `renew` replaces certificates in place, keeping the holder and hosts. It accepts expired
// certificates and needs no running cluster. `revoke` records that a certificate must not be
// renewed; the deny list of the cluster is what blocks it.

import { createPublicKey, type X509Certificate } from 'node:crypto';
import { resolve } from 'node:path';
import { Command, Option } from '@commander-js/extra-typings';
import { CodedError } from '#base/errors.ts';
import { followLink, publicFileMode, systemFiles } from '#base/io/file-system.ts';
import { replaceFiles } from '#base/io/write-file-atomically.ts';
import { AuthorityDirectory } from '#certs-tool/ca/directory.ts';
import type { IssuedRecord } from '#certs-tool/ca/inventory.ts';
import { entriesOf, exists, keyPathOf, readPemFile } from '#certs-tool/files.ts';
import { formatHolder, holderOf, parseHolder, profiles } from '#certs-tool/pki/holder.ts';
import { altNamesOf, parseCertificate } from '#certs-tool/pki/parse.ts';
import { newPrivateKey } from '#security/tls/build-certificate.ts';
import { authorityOption, jsonOption, openAuthority, signingCommand } from './options.ts';
import { formatDate, formatFields, issuedReport, printReport } from './report.ts';

interface Leaf {
  readonly path: string;
  readonly current: X509Certificate;
}

/** The leaf certificates in a file or directory. */
const readLeaves = (path: string): readonly Leaf[] => {
  const leaves = (entriesOf(path)?.filter((entry) => entry.endsWith('.crt')) ?? [path])
    .map((file) => ({ path: file, current: parseCertificate(readPemFile(file)) }))
    .filter(({ current }) => !current.ca);
  if (leaves.length > 0) return leaves;
  throw new CodedError('config_invalid', `${path} contains no certificate to renew`, {
    hint: 'specify a leaf certificate or its directory; to replace a CA, use `stockade rotate-ca`',
  });
};

const planRenewal = (
  { path, current }: Leaf,
  directory: AuthorityDirectory,
  options: { readonly reuseKey?: true; readonly newKey?: true },
) => {
  const holder = holderOf(current);
  if (holder === undefined || directory.issuerOf(profiles[holder.kind].ca, current) === undefined) {
    throw new CodedError('certificate_invalid', `${path} was not issued by ${directory.path}`, {
      hint: 'pass the directory of the issuing CA with --authority',
    });
  }
  if (directory.revoked.read().some(({ serial }) => serial === serialOf(current))) {
    throw new CodedError('safety_check', `${path} is revoked`, {
      hint: 'create a new key and certificate with `stockade-certs node`, `https` or `client`',
    });
  }
  if (holder.kind === 'node' && options.newKey) {
    throw new CodedError(
      'safety_check',
      `the key of ${formatHolder(holder)} is pinned by its cluster and cannot be changed`,
      { hint: 'omit --new-key' },
    );
  }
  const keepsKey = options.reuseKey === true || holder.kind === 'node';
  if (!keepsKey && !exists(keyPathOf(path))) {
    throw new CodedError(
      'safety_check',
      `the key of ${path} is not in the same directory, so it cannot be replaced`,
      { hint: 'add --reuse-key to keep the key, or run `stockade-certs csr` where the key is' },
    );
  }
  return { path, current, holder, key: keepsKey ? undefined : newPrivateKey() };
};

const serialOf = (certificate: X509Certificate): string => certificate.serialNumber.toLowerCase();

export const renew = signingCommand('renew', '365, 30 for users')
  .description('renew certificates in place, including expired ones')
  .argument('<FILE|DIR...>', 'certificates, or their directories')
  .option('--reuse-key', 'keep the existing key (always the case for nodes)')
  .addOption(
    new Option('--new-key', 'generate a new key (default for HTTPS servers and users)').conflicts(
      'reuseKey',
    ),
  )
  .addHelpText('after', '\nExample: stockade-certs renew certs/n1')
  .action((paths, options) => {
    const directory = openAuthority(options);
    // Several arguments may refer to one certificate.
    const leaves = new Map(paths.flatMap(readLeaves).map((leaf) => [resolve(leaf.path), leaf]));
    // Validate and issue everything before replacing any file.
    const plans = [...leaves.values()].map((leaf) => planRenewal(leaf, directory, options));
    const renewals = plans.map(({ path, current, holder, key }) => {
      const publicKey = key === undefined ? current.publicKey : createPublicKey(key);
      const { hosts } = altNamesOf(current);
      const certificate = directory.issue(holder, publicKey, { hosts, days: options.days });
      return { path, holder, key, certificate };
    });
    // Replace the key first: after a crash in between, the old certificate can be renewed again.
    replaceFiles(
      renewals.flatMap(({ path, key, certificate }) => [
        ...(key === undefined
          ? []
          : [{ path: followLink(keyPathOf(path)), content: Buffer.from(key) }]),
        { path: followLink(path), content: Buffer.from(certificate), mode: publicFileMode },
      ]),
      systemFiles,
    );
    const reports = renewals.map(({ path, holder, key, certificate }) => {
      const files = { certificate: path, key: key === undefined ? 'kept' : keyPathOf(path) };
      return issuedReport(formatHolder(holder), files, certificate);
    });
    printReport(options, {
      data: reports.map(({ data }) => data),
      lines: reports.flatMap(({ lines }) => lines),
    });
  });

/** Finds certificates by serial number or file name, or all unexpired ones of a holder. */
const findIssued = (selector: string, issued: readonly IssuedRecord[]): readonly IssuedRecord[] => {
  const serial =
    systemFiles.status(selector)?.kind === 'file'
      ? serialOf(parseCertificate(readPemFile(selector)))
      : selector.toLowerCase().replaceAll(':', '');
  if (/^[0-9a-f]{16,40}$/.test(serial)) return issued.filter((record) => record.serial === serial);
  const holder = formatHolder(parseHolder(selector));
  return issued.filter((one) => one.holder === holder && Date.parse(one.notAfter) > Date.now());
};

const blockingAdvice = ({ holder }: IssuedRecord): readonly string[] => {
  const [kind, name] = holder.split(':');
  if (kind === 'https') return [];
  const target = kind === 'node' ? name : `--user ${name}`;
  return [`this does not block access; in a running cluster, run \`stockade deny ${target}\``];
};

export const revoke = new Command('revoke')
  .description('record that certificates must not be renewed')
  .argument('<HOLDER|SERIAL|FILE>', 'all certificates of a holder, or one by serial number or file')
  .option('--reason <TEXT>', 'recorded with the revocation', 'unspecified')
  .addOption(authorityOption)
  .addOption(jsonOption)
  .addHelpText('after', '\nExample: stockade-certs revoke user:ada --reason keyCompromise')
  .action((selector, options) => {
    const { reason } = options;
    const directory = AuthorityDirectory.open(options.authority);
    const found = findIssued(selector, directory.issued.read());
    const earlier = new Map(directory.revoked.read().map((record) => [record.serial, record]));
    const pending = found.filter(({ serial }) => !earlier.has(serial));
    if (pending.length === 0) {
      const revokedAt = earlier.get(found[0]?.serial ?? '')?.revokedAt;
      const hint = 'list the issued certificates with `stockade-certs list`';
      throw revokedAt === undefined
        ? new CodedError('config_invalid', `no active certificate matches ${selector}`, { hint })
        : new CodedError('safety_check', `${selector} was revoked on ${formatDate(revokedAt)}`);
    }
    const revokedAt = new Date().toISOString();
    for (const { serial, holder, kind, generation } of pending) {
      directory.revoked.append({ serial, holder, kind, generation, revokedAt, reason });
    }
    printReport(options, {
      data: { revoked: pending.map(({ serial, holder }) => ({ serial, holder })), reason },
      lines: pending.flatMap(({ holder, serial }) =>
        formatFields(`${holder} revoked`, { serial, reason }),
      ),
      advice: [...new Set(pending.flatMap(blockingAdvice))],
    });
  });

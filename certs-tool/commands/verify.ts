// `verify` checks a certificate directory with the rules that a node applies at startup. `check`
// reports certificates that expire soon, and is meant for cron.

import { createPrivateKey, type X509Certificate } from 'node:crypto';
import { basename, dirname } from 'node:path';
import { Command, Option } from '@commander-js/extra-typings';
import { exitCodes } from '#base/command-line/exit-code.ts';
import { durationIn } from '#base/command-line/parsers.ts';
import { CodedError } from '#base/errors.ts';
import { systemFiles } from '#base/io/file-system.ts';
import {
  entriesOf,
  holderPaths,
  isWritableByOthers,
  keyPathOf,
  readPemFile,
} from '#certs-tool/files.ts';
import { formatHolder, type Holder, holderOf, profiles } from '#certs-tool/pki/holder.ts';
import {
  commonNameOf,
  escapeUntrusted,
  parseCertificate,
  parseCertificates,
} from '#certs-tool/pki/parse.ts';
import { isSealedKey } from '#certs-tool/pki/sealed-key.ts';
import { readPrivatePem } from '#config/data-directory/pem-files.ts';
import { leafRefusal, purpose } from '#security/tls/certificate.ts';
import { dayMs } from '#security/tls/certificate-expiry.ts';
import { checkIssuedMaterial } from '#security/tls/material.ts';
import { jsonOption } from './options.ts';
import { formatDate, printReport } from './report.ts';

interface Finding {
  readonly path: string;
  readonly holder?: string;
  /** What is wrong, if anything. */
  readonly problem?: string;
}

/** The type of certificate that a node expects under each file name. */
const expectedKinds: Readonly<Record<string, Holder['kind']>> = {
  'node.crt': 'node',
  'peer.crt': 'node',
  'https.crt': 'https',
};

const invalid = (problem: string): CodedError => new CodedError('certificate_invalid', problem);

/** Uses only the trust file that a node would read, ignoring other CAs in the directory. */
const requireUsable = (path: string, certificate: X509Certificate): Holder => {
  const holder = holderOf(certificate);
  if (holder === undefined) throw invalid('it does not identify a node, user or HTTPS server');
  const expectedKind = expectedKinds[basename(path)] ?? holder.kind;
  if (expectedKind !== holder.kind)
    throw invalid(`this file must hold a ${expectedKind} certificate`);
  const purposes = profiles[holder.kind].purposes.map((name) => purpose[name]);
  const refusal = leafRefusal(certificate, purposes);
  if (refusal !== undefined) throw invalid(`nodes refuse it (${refusal.reason})`);
  const material = {
    certificate: readPemFile(path),
    key: readPrivatePem(keyPathOf(path), systemFiles),
    ca: readPemFile(holderPaths(dirname(path), holder).trust),
  };
  checkIssuedMaterial(material, 'the certificate', Date.now());
  return holder;
};

/** Returns nothing for a CA. */
const verifyLeaf = (path: string): readonly Finding[] => {
  try {
    const certificate = parseCertificate(readPemFile(path));
    return certificate.ca ? [] : [{ path, holder: formatHolder(requireUsable(path, certificate)) }];
  } catch (error) {
    if (error instanceof CodedError) return [{ path, problem: error.message }];
    throw error;
  }
};

const isAuthorityKey = (path: string, certificatePaths: readonly string[]): boolean => {
  try {
    const text = readPemFile(path);
    if (isSealedKey(text)) return true;
    return certificatePaths
      .flatMap((certificatePath) => parseCertificates(readPemFile(certificatePath)))
      .some((certificate) => certificate.ca && certificate.checkPrivateKey(createPrivateKey(text)));
  } catch {
    // `verifyLeaf` reports unreadable files.
    return false;
  }
};

export const verify = new Command('verify')
  .description('verify the chain, dates, names, key usage, keys and permissions in a directory')
  .argument('<DIR>', 'a directory with a certificate, its key and the CA certificate')
  .addOption(jsonOption)
  .action((directory, options) => {
    const entries = entriesOf(directory) ?? [];
    const certificatePaths = entries.filter((path) => path.endsWith('.crt'));
    const findings = certificatePaths.flatMap(verifyLeaf);
    if (findings.length === 0) {
      throw new CodedError('config_invalid', `${directory} contains no leaf certificate`, {
        hint: 'specify the directory that contains a certificate, its key and the CA certificate',
      });
    }
    if (isWritableByOthers(directory)) {
      findings.push({ path: directory, problem: 'it is writable by other users' });
    }
    for (const path of entries) {
      if (!path.endsWith('.key') || !isAuthorityKey(path, certificatePaths)) continue;
      findings.push({ path, problem: 'it is a CA key, which belongs in the authority directory' });
    }
    const lines = findings.map(
      ({ path, holder, problem }) => `${path}  ${problem ?? `${holder}  ok`}`,
    );
    printReport(options, { data: findings, lines });
    if (findings.some(({ problem }) => problem !== undefined)) process.exitCode = exitCodes.failed;
  });

/** Limits the search depth, which also stops symbolic link cycles. */
const depthMax = 3;

const findPemFiles = (path: string, depth = 0): readonly string[] => {
  const entries = entriesOf(path);
  if (entries === undefined) return depth === 0 || /\.(crt|pem)$/.test(path) ? [path] : [];
  return depth < depthMax ? entries.flatMap((entry) => findPemFiles(entry, depth + 1)) : [];
};

export const check = new Command('check')
  .description('report certificates that expire soon; exits with 1 if any do')
  .argument('[FILE|DIR...]', 'certificates, or directories to search', ['certs'])
  .addOption(
    new Option('--warn <TIME>', 'warning period, such as 30d or 12h')
      .argParser(durationIn('0s', '3650d'))
      .default(30 * dayMs, '30d'),
  )
  .addOption(jsonOption)
  .action((paths, options) => {
    const rows = paths
      .flatMap((path) => findPemFiles(path))
      .flatMap((path) =>
        parseCertificates(readPemFile(path)).map(({ subject, validToDate: end }) => {
          const leftMs = end.getTime() - Date.now();
          const state = leftMs > options.warn ? 'ok' : leftMs > 0 ? 'soon' : 'expired';
          const what = escapeUntrusted(commonNameOf(subject));
          return { path, what, end, daysLeft: Math.floor(leftMs / dayMs), state };
        }),
      );
    if (rows.length === 0) {
      throw new CodedError('config_invalid', `no certificate found in ${paths.join(', ')}`, {
        hint: 'specify the files or directories to check',
      });
    }
    const isOk = rows.every(({ state }) => state === 'ok');
    printReport(options, {
      data: rows,
      lines: rows.map(
        ({ path, what, end, daysLeft, state }) =>
          `${state.padEnd(7)} ${String(daysLeft).padStart(5)} days  ${formatDate(end)}  ${path}  ${what}`,
      ),
      advice: isOk
        ? []
        : [
            'use `stockade renew` for nodes, `stockade-certs renew` for users, `stockade rotate-ca` for CAs',
          ],
    });
    if (!isOk) process.exitCode = exitCodes.failed;
  });

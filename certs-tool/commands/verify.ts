// `verify` checks a certificate directory as a node does at startup. `check` reports certificates
// and CRLs that expire soon, and is meant for cron.

import { createPrivateKey } from 'node:crypto';
import { basename, dirname, join } from 'node:path';
import { leafPaths } from '#certs-tool/ca/issuance.ts';
import { escapeUntrusted, formatDate } from '#certs-tool/messages.ts';
import { parseCrl } from '#certs-tool/pki/crl.ts';
import { formatHolder, type Holder, holderOf } from '#certs-tool/pki/holder.ts';
import { isSealedKey } from '#certs-tool/pki/sealed-key.ts';
import { leafProblems, type Problem } from '#certs-tool/pki/validate-leaf.ts';
import type { Machine } from '#certs-tool/system.ts';
import { type ParsedCertificate, parseCertificates } from '#certs-tool/x509/certificate.ts';
import { parsePem } from '#certs-tool/x509/der.ts';
import { dayMs } from '#certs-tool/x509/profile.ts';
import { CodedError } from '#errors.ts';
import { parseDurationMs } from '#text/duration.ts';
import { type Command, type CommandInput, type Report, usageError } from './command.ts';

interface Finding {
  readonly path: string;
  readonly holder?: string;
  readonly problems: readonly Problem[];
}

const errorMessage = (error: unknown): string =>
  error instanceof Error ? error.message : String(error);

const keyProblems = (
  path: string,
  cert: ParsedCertificate,
  machine: Machine,
): readonly Problem[] => {
  const state = machine.files.status(path);
  if (state === undefined) return [{ code: 'key_missing', message: `${path} does not exist` }];
  try {
    const key = createPrivateKey(machine.files.readSecret(path));
    return cert.certificate.checkPrivateKey(key)
      ? []
      : [{ code: 'key_mismatch', message: `${path} does not match the certificate` }];
  } catch (error) {
    const exposed = error instanceof CodedError && error.code === 'file_permissions';
    const irregular = state.kind !== 'file';
    if (exposed || irregular) {
      const message = irregular ? `${path} is not a regular file` : errorMessage(error);
      return [{ code: 'key_exposed', message }];
    }
    return [{ code: 'unreadable', message: `${path} cannot be read as a key` }];
  }
};

/** Skips unreadable files, which `verifyLeaf` reports. */
const readTrustedCas = (
  paths: readonly string[],
  { files }: Machine,
): readonly ParsedCertificate[] =>
  paths.flatMap((path) => {
    try {
      return parseCertificates(files.readText(path)).filter(
        ({ extensions }) => extensions.authority,
      );
    } catch {
      return [];
    }
  });

/** The type of certificate that a node expects under each file name. */
const expectedKinds: Readonly<Record<string, Holder['kind']>> = {
  'node.crt': 'node',
  'peer.crt': 'node',
  'https.crt': 'https',
};

const fileNameProblems = (path: string, holder: Holder): readonly Problem[] => {
  const expectedKind = expectedKinds[basename(path)];
  if (expectedKind === undefined || expectedKind === holder.kind) return [];
  const message = `expected a ${expectedKind} certificate in this file, found ${formatHolder(holder)}`;
  return [{ code: 'wrong_place', message }];
};

/** Uses only the trust file that a node would read, ignoring other CAs in the directory. */
const chainProblems = (
  path: string,
  cert: ParsedCertificate,
  holder: Holder | undefined,
  machine: Machine,
): readonly Problem[] => {
  const now = machine.now();
  if (holder === undefined) return leafProblems(cert, [], now);
  const { trust } = leafPaths(dirname(path), holder);
  const missing = machine.files.status(trust) === undefined;
  const problems = leafProblems(cert, missing ? [] : readTrustedCas([trust], machine), now);
  return missing
    ? [
        ...problems.filter(({ code }) => code !== 'unknown_issuer'),
        { code: 'trust_missing', message: `the trust file ${trust} does not exist` },
      ]
    : problems;
};

const verifyLeaf = (path: string, machine: Machine): Finding | undefined => {
  let cert: ParsedCertificate | undefined;
  try {
    [cert] = parseCertificates(machine.files.readText(path));
  } catch (error) {
    return { path, problems: [{ code: 'unreadable', message: errorMessage(error) }] };
  }
  if (cert === undefined || cert.extensions.authority) return undefined;
  const holder = holderOf(cert)?.holder;
  return {
    path,
    ...(holder === undefined ? {} : { holder: formatHolder(holder) }),
    problems: [
      ...chainProblems(path, cert, holder, machine),
      ...(holder === undefined ? [] : fileNameProblems(path, holder)),
      ...keyProblems(`${path.replace(/\.crt$/, '')}.key`, cert, machine),
    ],
  };
};

const holdsAuthorityKey = (
  path: string,
  trust: readonly ParsedCertificate[],
  { files }: Machine,
): boolean => {
  try {
    const text = files.readText(path);
    if (isSealedKey(text)) return true;
    const key = createPrivateKey(text);
    return trust.some(({ certificate }) => certificate.checkPrivateKey(key));
  } catch {
    return false;
  }
};

const verifyDirectory = (
  path: string,
  names: readonly string[],
  trust: readonly ParsedCertificate[],
  machine: Machine,
): Finding => {
  const mode = machine.files.status(path)?.mode ?? 0;
  const exposed: Problem = { code: 'directory_exposed', message: 'it is writable by other users' };
  const keys = names
    .filter((name) => name.endsWith('.key'))
    .map((name) => join(path, name))
    .filter((key) => holdsAuthorityKey(key, trust, machine));
  return {
    path,
    problems: [
      ...((mode & 0o022) === 0 ? [] : [exposed]),
      ...keys.map((key) => ({
        code: 'authority_key_present' as const,
        message: `${key} is a CA key and must not be stored on a server`,
      })),
    ],
  };
};

const runVerify = (input: CommandInput, machine: Machine): Report => {
  const [directory = ''] = input.args;
  if (machine.files.status(directory)?.kind !== 'directory') {
    throw new CodedError('config_invalid', `${directory} is not a directory`, {
      hint: 'specify the directory that contains a certificate, its key and the CA certificate',
    });
  }
  const names = machine.files.listDirectory(directory);
  const paths = names.filter((name) => name.endsWith('.crt')).map((name) => join(directory, name));
  const trust = readTrustedCas(paths, machine);
  const leaves = paths
    .map((path) => verifyLeaf(path, machine))
    .filter((finding) => finding !== undefined);
  if (leaves.length === 0) {
    throw new CodedError('config_invalid', `${directory} contains no leaf certificate`, {
      hint: 'specify the directory that contains a certificate, its key and the CA certificate',
    });
  }
  const findings = [...leaves, verifyDirectory(directory, names, trust, machine)].filter(
    ({ holder, problems }) => holder !== undefined || problems.length > 0,
  );
  return {
    data: findings,
    lines: findings.flatMap(({ path, holder, problems }) => [
      [path, holder, problems.length === 0 ? 'ok' : undefined].filter(Boolean).join('  '),
      ...problems.map(({ code, message }) => `  ${code}: ${message}`),
    ]),
    exit: findings.some(({ problems }) => problems.length > 0) ? 1 : 0,
  };
};

export const verify: Command = {
  name: 'verify',
  parameters: 'DIR',
  summary: 'verify the chain, dates, names, key usage, keys and permissions in a directory',
  example: 'verify certs/n1',
  failure: 'cannot verify the directory',
  argument: '<DIR>',
  options: {},
  run: runVerify,
};

const warnDefault = '30d';

/** Limits the search depth, which also stops symbolic link cycles. */
const depthMax = 3;

const parseWarnOption = (input: CommandInput): number => {
  const text = input.text('warn') ?? warnDefault;
  const ms = parseDurationMs(text);
  if (ms === undefined) {
    throw usageError(`--warn must be a duration such as 30d or 12h, not ${text}`, input.command);
  }
  return ms;
};

const findPemFiles = (path: string, depth: number, machine: Machine): string[] => {
  if (!machine.files.isDirectory(path)) return [path];
  return machine.files.listDirectory(path).flatMap((name) => {
    const entryPath = join(path, name);
    if (machine.files.isDirectory(entryPath))
      return depth < depthMax ? findPemFiles(entryPath, depth + 1, machine) : [];
    return /\.(crt|pem|crl)$/.test(name) ? [entryPath] : [];
  });
};

interface Expiry {
  readonly path: string;
  readonly what: string;
  readonly end: Date;
}

const readExpiries = (path: string, { files }: Machine): Expiry[] => {
  const text = files.readText(path);
  const crls = parsePem(text).filter(({ label }) => label === 'X509 CRL');
  if (crls.length > 0) {
    return crls.map((block) => ({
      path,
      what: 'revocation list',
      end: parseCrl(block).nextUpdate,
    }));
  }
  return parseCertificates(text).map(({ subject, notAfter }) => ({
    path,
    what: escapeUntrusted(subject.commonName ?? 'no common name'),
    end: notAfter,
  }));
};

const runCheck = (input: CommandInput, machine: Machine): Report => {
  const [now, warnMs] = [machine.now().getTime(), parseWarnOption(input)];
  const paths = input.args.length === 0 ? ['certs'] : input.args;
  const expiries = paths
    .flatMap((path) => findPemFiles(path, 1, machine))
    .flatMap((path) => readExpiries(path, machine));
  if (expiries.length === 0) {
    throw new CodedError('config_invalid', `no certificate found in ${paths.join(', ')}`, {
      hint: 'specify the files or directories to check',
    });
  }
  const rows = expiries.map((expiry) => {
    const remainingMs = expiry.end.getTime() - now;
    const state = remainingMs > warnMs ? 'ok' : remainingMs > 0 ? 'soon' : 'expired';
    return { ...expiry, daysLeft: Math.floor(remainingMs / dayMs), state } as const;
  });
  return {
    data: rows,
    lines: rows.map(
      ({ path, what, end, daysLeft, state }) =>
        `${state.padEnd(7)} ${String(daysLeft).padStart(5)} days  ${formatDate(end)}  ${path}  ${what}`,
    ),
    exit: rows.some(({ state }) => state !== 'ok') ? 1 : 0,
    advice: rows.some(({ state }) => state !== 'ok')
      ? ['use `stockade-certs renew` for certificates, `rotate` for CAs and `crl` for CRLs']
      : [],
  };
};

export const check: Command = {
  name: 'check',
  parameters: '[FILE|DIR ...]',
  summary: 'report certificates and CRLs that expire soon; exits with 1 if any do',
  example: 'check --warn 30d certs',
  failure: 'cannot check expiry',
  argument: '[FILE|DIR...]',
  options: {
    warn: {
      value: 'TIME',
      help: `warning period, such as 30d or 12h (default: ${warnDefault})`,
    },
  },
  run: runCheck,
};

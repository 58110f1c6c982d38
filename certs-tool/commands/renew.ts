// `renew` replaces certificates in place, keeping the holder and hosts. It accepts expired
// certificates and needs no running cluster, so it can recover a cluster after they expire.

import { join, resolve } from 'node:path';
import { type AuthorityDirectory, findIssuer } from '#certs-tool/ca/directory.ts';
import { readRevoked } from '#certs-tool/ca/inventory.ts';
import { issueAndRecord } from '#certs-tool/ca/issuance.ts';
import { formatDate, formatFields, SafetyCheckError } from '#certs-tool/messages.ts';
import { authorityKindOf, formatHolder, type Holder, holderOf } from '#certs-tool/pki/holder.ts';
import { type Machine, publicMode, secretMode } from '#certs-tool/system.ts';
import { type ParsedCertificate, parseCertificate } from '#certs-tool/x509/certificate.ts';
import { CodedError } from '#errors.ts';
import {
  authorityOption,
  type Command,
  type CommandInput,
  createPassphraseReader,
  daysOption,
  openSelectedAuthority,
  parseDaysOption,
  passphraseOption,
  type Report,
  usageError,
} from './command.ts';

/** The leaf certificates in a file or directory. */
const readLeaves = (
  path: string,
  { files }: Machine,
): { path: string; cert: ParsedCertificate }[] => {
  const isDirectory = files.status(path)?.kind === 'directory';
  const paths = isDirectory
    ? files
        .listDirectory(path)
        .filter((name) => name.endsWith('.crt'))
        .map((name) => join(path, name))
    : [path];
  const leaves = paths
    .map((file) => ({ path: file, cert: parseCertificate(files.readText(file)) }))
    .filter(({ cert }) => !cert.extensions.authority);
  if (leaves.length > 0) return leaves;
  throw new CodedError('config_invalid', `${path} contains no certificate to renew`, {
    hint: 'specify a leaf certificate or its directory; to replace a CA, use `stockade-certs rotate`',
  });
};

const requireRenewableHolder = (
  path: string,
  cert: ParsedCertificate,
  directory: AuthorityDirectory,
  machine: Machine,
): Holder => {
  const subject = holderOf(cert);
  const issuer = findIssuer(cert, directory, machine);
  const isIssuedHere =
    subject !== undefined &&
    issuer?.kind === authorityKindOf(subject.holder) &&
    (subject.cluster ?? directory.cluster) === directory.cluster;
  if (!isIssuedHere) {
    throw new CodedError('certificate_invalid', `${path} was not issued by ${directory.path}`, {
      hint: 'pass the directory of the issuing CA with --authority',
    });
  }
  if (readRevoked(directory, machine).some(({ serial }) => serial === cert.serial)) {
    throw new SafetyCheckError(
      `${path} is revoked`,
      'create a new key and certificate with `stockade-certs node`, `https` or `client`',
    );
  }
  return subject.holder;
};

/** A node keeps its key because the cluster configuration pins it. */
const keepsKey = (holder: Holder, input: CommandInput): boolean =>
  input.flag('reuse-key') || holder.kind === 'node';

const keyFileOf = (certificate: string): string => `${certificate.replace(/\.crt$/, '')}.key`;

interface Renewal {
  readonly path: string;
  readonly cert: ParsedCertificate;
  readonly holder: Holder;
  readonly reuseKey: boolean;
  readonly keyFile: string;
}

const planRenewal = (
  { path, cert }: { path: string; cert: ParsedCertificate },
  directory: AuthorityDirectory,
  input: CommandInput,
  machine: Machine,
): Renewal => {
  const holder = requireRenewableHolder(path, cert, directory, machine);
  if (holder.kind === 'node' && input.flag('new-key')) {
    throw new SafetyCheckError(
      `the key of ${formatHolder(holder)} is pinned by its cluster and cannot be changed`,
      `omit --new-key; to change the key, run \`stockade remove ${holder.name}\` and admit the node again`,
    );
  }
  const reuseKey = keepsKey(holder, input);
  const keyFile = keyFileOf(path);
  if (!reuseKey && machine.files.status(keyFile) === undefined) {
    throw new SafetyCheckError(
      `the key of ${path} is not in the same directory, so it cannot be replaced`,
      'add --reuse-key to keep the key, or run `stockade-certs csr` on the machine that has it',
    );
  }
  return { path, cert, holder, reuseKey, keyFile };
};

/** Deduplicates certificates that several arguments refer to. */
const readUniqueLeaves = (paths: readonly string[], machine: Machine) => [
  ...new Map(
    paths.flatMap((path) => readLeaves(path, machine)).map((leaf) => [resolve(leaf.path), leaf]),
  ).values(),
];

const run = (input: CommandInput, machine: Machine): Report => {
  if (input.flag('reuse-key') && input.flag('new-key')) {
    throw usageError('--reuse-key and --new-key are mutually exclusive', input.command);
  }
  const directory = openSelectedAuthority(input, machine);
  const passphrase = createPassphraseReader(input, machine);
  const validDays = parseDaysOption(input);
  // Validate and issue everything before replacing any file.
  const leaves = readUniqueLeaves(input.args, machine).map((leaf) =>
    planRenewal(leaf, directory, input, machine),
  );
  const issued = leaves.map((leaf) => {
    const { holder, cert, reuseKey } = leaf;
    const spki = cert.certificate.publicKey.export({ type: 'spki', format: 'pem' }).toString();
    const publicKey = reuseKey ? spki : undefined;
    const issueOptions = { hosts: cert.extensions.hosts, validDays, publicKey, passphrase };
    return { leaf, ...issueAndRecord(holder, issueOptions, directory, machine) };
  });
  // Replace the key first: after a crash in between, the old certificate can be renewed again.
  machine.files.replaceAll(
    issued.flatMap(({ leaf, key, certificate }) => [
      ...(key === undefined ? [] : [{ path: leaf.keyFile, text: key, mode: secretMode }]),
      { path: leaf.path, text: certificate, mode: publicMode },
    ]),
  );
  const renewals = issued.map(({ leaf, cert, keyPin }) => ({
    holder: formatHolder(leaf.holder),
    certificate: leaf.path,
    key: leaf.reuseKey ? 'kept' : leaf.keyFile,
    serial: cert.serial,
    keyPin,
    notAfter: cert.notAfter,
  }));
  return {
    data: renewals,
    lines: renewals.flatMap((renewal) =>
      formatFields(renewal.holder, {
        certificate: renewal.certificate,
        key: renewal.key === 'kept' ? 'kept' : `${renewal.key} (new)`,
        serial: renewal.serial,
        'key pin': renewal.keyPin,
        'valid until': formatDate(renewal.notAfter),
      }),
    ),
  };
};

export const renew: Command = {
  name: 'renew',
  parameters: 'FILE|DIR ...',
  summary: 'renew certificates in place, including expired ones',
  example: 'renew certs/n1',
  failure: 'nothing was renewed',
  argument: '<FILE|DIR...>',
  options: {
    'reuse-key': {
      help: 'keep the existing key (always the case for nodes)',
    },
    'new-key': { help: 'generate a new key (default for HTTPS servers and users)' },
    days: daysOption('lifetime (default: 365 ±10%, 30 for users)'),
    authority: authorityOption,
    'passphrase-file': passphraseOption,
  },
  run,
};

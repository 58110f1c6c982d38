// `renew` replaces certificates in place, keeping the holder and hosts. It accepts expired
// certificates and needs no running cluster, so it can recover a cluster after they expire.

import { join, resolve } from 'node:path';
import { type AuthorityDirectory, issuerOf } from '#certs-tool/ca/directory.ts';
import { readRevoked } from '#certs-tool/ca/inventory.ts';
import { issueFor } from '#certs-tool/ca/issuance.ts';
import { formatDate, formatFields, SafetyCheckError } from '#certs-tool/messages.ts';
import { authorityKindOf, formatHolder, type Holder, holderOf } from '#certs-tool/pki/holder.ts';
import { type Machine, publicMode, secretMode } from '#certs-tool/system.ts';
import { type ParsedCertificate, parseCertificate } from '#certs-tool/x509/certificate.ts';
import { CodedError } from '#errors.ts';
import {
  authorityDirectoryFrom,
  authorityOption,
  type Command,
  type CommandInput,
  daysFrom,
  daysOption,
  passphraseFrom,
  passphraseOption,
  type Report,
  usageError,
} from './command.ts';

/** The leaf certificates in a file or directory. */
const leavesAt = (
  path: string,
  { files }: Machine,
): { path: string; view: ParsedCertificate }[] => {
  const directory = files.stateOf(path)?.kind === 'directory';
  const paths = directory
    ? files
        .listDirectory(path)
        .filter((name) => name.endsWith('.crt'))
        .map((name) => join(path, name))
    : [path];
  const found = paths
    .map((file) => ({ path: file, view: parseCertificate(files.readText(file)) }))
    .filter(({ view }) => !view.extensions.authority);
  if (found.length > 0) return found;
  throw new CodedError('config_invalid', `${path} contains no certificate to renew`, {
    hint: 'specify a leaf certificate or its directory; to replace a CA, use `stockade-certs rotate`',
  });
};

const holderIn = (
  path: string,
  view: ParsedCertificate,
  directory: AuthorityDirectory,
  machine: Machine,
): Holder => {
  const found = holderOf(view);
  const issuer = issuerOf(view, directory, machine);
  const ours =
    found !== undefined &&
    issuer?.kind === authorityKindOf(found.holder) &&
    (found.cluster ?? directory.cluster) === directory.cluster;
  if (!ours) {
    throw new CodedError('certificate_invalid', `${path} was not issued by ${directory.path}`, {
      hint: 'pass the directory of the issuing CA with --authority',
    });
  }
  if (readRevoked(directory, machine).some(({ serial }) => serial === view.serial)) {
    throw new SafetyCheckError(
      `${path} is revoked`,
      'create a new key and certificate with `stockade-certs node`, `https` or `client`',
    );
  }
  return found.holder;
};

/** A node keeps its key because the cluster configuration pins it. */
const keepsKey = (holder: Holder, input: CommandInput): boolean =>
  input.flag('reuse-key') || holder.kind === 'node';

const keyFileOf = (certificate: string): string => `${certificate.replace(/\.crt$/, '')}.key`;

interface Renewal {
  readonly path: string;
  readonly view: ParsedCertificate;
  readonly holder: Holder;
  readonly keep: boolean;
  readonly keyFile: string;
}

const planRenewal = (
  { path, view }: { path: string; view: ParsedCertificate },
  directory: AuthorityDirectory,
  input: CommandInput,
  machine: Machine,
): Renewal => {
  const holder = holderIn(path, view, directory, machine);
  if (holder.kind === 'node' && input.flag('new-key')) {
    throw new SafetyCheckError(
      `the key of ${formatHolder(holder)} is pinned by its cluster and cannot be changed`,
      `omit --new-key; to change the key, run \`stockade remove ${holder.name}\` and admit the node again`,
    );
  }
  const keep = keepsKey(holder, input);
  const keyFile = keyFileOf(path);
  if (!keep && machine.files.stateOf(keyFile) === undefined) {
    throw new SafetyCheckError(
      `the key of ${path} is not in the same directory, so it cannot be replaced`,
      'add --reuse-key to keep the key, or run `stockade-certs csr` on the machine that has it',
    );
  }
  return { path, view, holder, keep, keyFile };
};

/** Deduplicates certificates that several arguments refer to. */
const leavesOf = (paths: readonly string[], machine: Machine) => [
  ...new Map(
    paths.flatMap((path) => leavesAt(path, machine)).map((leaf) => [resolve(leaf.path), leaf]),
  ).values(),
];

const run = (input: CommandInput, machine: Machine): Report => {
  if (input.flag('reuse-key') && input.flag('new-key')) {
    throw usageError('--reuse-key and --new-key are mutually exclusive', input.command);
  }
  const directory = authorityDirectoryFrom(input, machine);
  const passphrase = passphraseFrom(input, machine);
  const validDays = daysFrom(input);
  // Validate and issue everything before replacing any file.
  const leaves = leavesOf(input.args, machine).map((leaf) =>
    planRenewal(leaf, directory, input, machine),
  );
  const issued = leaves.map((leaf) => {
    const { holder, view, keep } = leaf;
    const spki = view.certificate.publicKey.export({ type: 'spki', format: 'pem' }).toString();
    const publicKey = keep ? spki : undefined;
    const issueOptions = { hosts: view.extensions.hosts, validDays, publicKey, passphrase };
    return { leaf, ...issueFor(holder, issueOptions, directory, machine) };
  });
  // Replace the key first: after a crash in between, the old certificate can be renewed again.
  machine.files.replaceAll(
    issued.flatMap(({ leaf, key, certificate }) => [
      ...(key === undefined ? [] : [{ path: leaf.keyFile, text: key, mode: secretMode }]),
      { path: leaf.path, text: certificate, mode: publicMode },
    ]),
  );
  const renewed = issued.map(({ leaf, view, keyPin }) => ({
    holder: formatHolder(leaf.holder),
    certificate: leaf.path,
    key: leaf.keep ? 'kept' : leaf.keyFile,
    serial: view.serial,
    keyPin,
    notAfter: view.notAfter,
  }));
  return {
    data: renewed,
    lines: renewed.flatMap((one) =>
      formatFields(one.holder, {
        certificate: one.certificate,
        key: one.key === 'kept' ? 'kept' : `${one.key} (new)`,
        serial: one.serial,
        'key pin': one.keyPin,
        'valid until': formatDate(one.notAfter),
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

// `revoke` records revocations and updates the CRLs. `crl` signs new CRLs.

import {
  type AuthorityDirectory,
  keyPath,
  openAuthorityDirectory,
  readGeneration,
  withLock,
} from '#certs-tool/ca/directory.ts';
import { recordRevoked } from '#certs-tool/ca/inventory.ts';
import {
  crlIsOutdated,
  crlPath,
  findRevocationTargets,
  loadSigners,
  type RevocationTargets,
  type WrittenCrl,
  writeCrls,
} from '#certs-tool/ca/revocation.ts';
import { formatDate, formatFields, SafetyCheckError } from '#certs-tool/messages.ts';
import type { AuthorityKind } from '#certs-tool/pki/authority.ts';
import {
  isRevocationReason,
  parseCrl,
  type RevocationReason,
  revocationReasons,
} from '#certs-tool/pki/crl.ts';
import { isSealedKey } from '#certs-tool/pki/sealed-key.ts';
import type { Machine } from '#certs-tool/system.ts';
import { parsePem } from '#certs-tool/x509/der.ts';
import {
  authorityOption,
  authorityPath,
  type Command,
  type CommandInput,
  createPassphraseReader,
  daysOption,
  kindOption,
  openSelectedAuthority,
  parseDaysOption,
  parseKindOption,
  passphraseOption,
  type Report,
  usageError,
} from './command.ts';

const parseReasonOption = (input: CommandInput): RevocationReason => {
  const reason = input.text('reason') ?? 'unspecified';
  if (isRevocationReason(reason)) return reason;
  throw usageError(
    `--reason must be one of ${Object.keys(revocationReasons).join(', ')}`,
    input.command,
  );
};

const canSign = (
  directory: AuthorityDirectory,
  kind: AuthorityKind,
  input: CommandInput,
  machine: Machine,
) =>
  input.text('passphrase-file') !== undefined ||
  !(directory.states[kind]?.trusted ?? []).some((generation) =>
    isSealedKey(machine.files.readSecret(keyPath(directory.path, kind, generation))),
  );

const formatCrl = (list: WrittenCrl): string[] => {
  const [first] = parsePem(list.text);
  return formatFields(`${list.kind} CA revocation list`, {
    file: list.path,
    number: String(list.number),
    revoked: String(list.revoked),
    'valid until': first === undefined ? undefined : formatDate(parseCrl(first).nextUpdate),
  });
};

const crlSummary = ({ kind, path, number, revoked }: WrittenCrl) => ({
  kind,
  path,
  number,
  revoked,
});

/** Repeating a revocation is an error, unless it brings an outdated CRL up to date. */
const refuseRepeatedRevocation = (
  selector: string,
  { pending, alreadyRevoked }: RevocationTargets,
  listKinds: readonly AuthorityKind[],
): void => {
  const [first] = alreadyRevoked;
  if (pending.length > 0 || first === undefined || listKinds.length > 0) return;
  throw new SafetyCheckError(
    `${selector} was revoked on ${formatDate(first.revokedAt)}`,
    'no action is needed; see `stockade-certs list`',
  );
};

const revokeLocked = (selector: string, input: CommandInput, machine: Machine): Report => {
  const directory = openSelectedAuthority(input, machine);
  const reason = parseReasonOption(input);
  const targets = findRevocationTargets(selector, directory, machine);
  const kinds = (['peer', 'client'] as const).filter((kind) =>
    crlIsOutdated(directory, kind, targets, machine),
  );
  const signableKinds = kinds.filter((kind) => canSign(directory, kind, input, machine));
  refuseRepeatedRevocation(selector, targets, signableKinds);
  const passphrase = createPassphraseReader(input, machine);
  // Check the passphrase first, so that a wrong one changes nothing.
  for (const kind of signableKinds) loadSigners(directory, kind, passphrase, machine);
  const records = targets.pending.map((record) => ({
    ...record,
    issuerKeyId:
      readGeneration(directory, record.kind, record.generation, machine).extensions.keyId ?? '',
  }));
  const revokedAt = machine.now();
  for (const { serial, holder, kind, generation } of records) {
    recordRevoked(directory, { serial, holder, kind, generation, revokedAt, reason }, machine);
  }
  const lists = signableKinds.map((kind) =>
    writeCrls(
      openAuthorityDirectory(directory.path, machine),
      { kind, validDays: undefined, passphrase },
      machine,
    ),
  );
  const [earlier] = records.length === 0 ? targets.alreadyRevoked : [];
  const nodeNames = new Set(
    records.filter(({ kind }) => kind === 'peer').map(({ holder }) => holder.slice(5)),
  );
  return {
    data: {
      revoked: records.map(({ serial, holder, issuerKeyId }) => ({ serial, holder, issuerKeyId })),
      reason,
      lists: lists.map(crlSummary),
    },
    lines: [
      ...records.flatMap((record) =>
        formatFields(`${record.holder} revoked`, {
          serial: record.serial,
          'issuer key': record.issuerKeyId,
          reason,
        }),
      ),
      ...lists.flatMap(formatCrl),
    ],
    advice: [
      ...(earlier === undefined
        ? []
        : [`${selector} was revoked on ${formatDate(earlier.revokedAt)}; the CRL now includes it`]),
      ...[...nodeNames].map(
        (name) =>
          `in a running cluster, block the node with \`stockade deny ${name}\` or remove it with \`stockade remove ${name}\``,
      ),
      ...records
        .filter(({ holder }) => holder.startsWith('user:'))
        .map(
          ({ serial }) =>
            `in a running cluster, block the certificate with \`stockade deny --serial ${serial}\``,
        ),
      ...kinds
        .filter((kind) => !signableKinds.includes(kind))
        .map(
          (kind) =>
            `${crlPath(directory, kind)} was not updated because the CA key requires a passphrase: ` +
            'run `stockade-certs crl --passphrase-file FILE`',
        ),
    ],
  };
};

const checkedAuthorityPath = (input: CommandInput, machine: Machine): string => {
  openSelectedAuthority(input, machine);
  return authorityPath(input);
};

export const revoke: Command = {
  name: 'revoke',
  parameters: 'HOLDER|SERIAL|FILE',
  summary: 'revoke all certificates of a holder, or one by serial number or file',
  example: 'revoke user:ada --reason keyCompromise',
  failure: 'nothing was revoked',
  argument: '<HOLDER|SERIAL|FILE>',
  options: {
    reason: {
      value: 'REASON',
      help: `${Object.keys(revocationReasons).join(', ')} (default: unspecified)`,
    },
    authority: authorityOption,
    'passphrase-file': passphraseOption,
  },
  run: (input, machine) =>
    withLock(checkedAuthorityPath(input, machine), machine, () =>
      revokeLocked(input.args[0] ?? '', input, machine),
    ),
};

const crlLocked = (input: CommandInput, machine: Machine): Report => {
  const requestedKind = parseKindOption(input);
  const passphrase = createPassphraseReader(input, machine);
  const { states } = openSelectedAuthority(input, machine);
  const existingKinds = (['peer', 'client'] as const).filter((kind) => states[kind] !== undefined);
  const lists = (requestedKind === undefined ? existingKinds : [requestedKind]).map((kind) =>
    writeCrls(
      openSelectedAuthority(input, machine),
      { kind, validDays: parseDaysOption(input), passphrase },
      machine,
    ),
  );
  return {
    data: lists.map(crlSummary),
    lines: lists.flatMap(formatCrl),
    advice: ['servers that check a CRL need a new one before it expires'],
  };
};

export const crl: Command = {
  name: 'crl',
  parameters: '',
  summary: 'sign new certificate revocation lists (CRLs)',
  example: 'crl --kind client --days 30',
  failure: 'cannot create the CRL',
  options: {
    kind: { ...kindOption, help: 'only this CA (default: both)' },
    days: daysOption('lifetime of the CRL (default: 30)'),
    authority: authorityOption,
    'passphrase-file': passphraseOption,
  },
  run: (input, machine) =>
    withLock(checkedAuthorityPath(input, machine), machine, () => crlLocked(input, machine)),
};

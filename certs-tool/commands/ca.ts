// `ca new` creates the CAs of a cluster. `rotate` replaces one, advancing one stage per call.
import {
  type AuthorityDirectory,
  authorityState,
  keyPath,
  loadSigningAuthority,
  openAuthorityDirectory,
  readGeneration,
  repairTrustFile,
  saveState,
  trustPath,
  withLock,
} from '#certs-tool/ca/directory.ts';
import {
  createAuthorityDirectory,
  createGeneration,
  writeGeneration,
} from '#certs-tool/ca/generations.ts';
import { crlPath, writeCrls } from '#certs-tool/ca/revocation.ts';
import {
  activeHolders,
  blockingHolders,
  type ReadinessEvidence,
  stageOf,
} from '#certs-tool/ca/rotation.ts';
import { formatDate, formatFields, SafetyCheckError } from '#certs-tool/messages.ts';
import type { AuthorityKind } from '#certs-tool/pki/authority.ts';
import { formatHolder, parseHolder } from '#certs-tool/pki/holder.ts';
import { isSealedKey } from '#certs-tool/pki/sealed-key.ts';
import type { Machine } from '#certs-tool/system.ts';
import { CodedError } from '#errors.ts';
import {
  authorityOption,
  authorityPath,
  type Command,
  type CommandInput,
  clusterOption,
  createPassphraseReader,
  daysOption,
  kindOption,
  openSelectedAuthority,
  parseClusterOption,
  parseDaysOption,
  parseKindOption,
  passphraseOption,
  type Report,
  readPassphraseFile,
  usageError,
} from './command.ts';

export const caNew: Command = {
  name: 'ca new',
  parameters: '',
  summary: 'create the peer CA (for nodes) and the client CA (for HTTPS servers and users)',
  example: 'ca new --authority authority --passphrase-file passphrase.txt',
  failure: 'cannot create the CA',
  options: {
    authority: authorityOption,
    kind: { ...kindOption, help: 'create only this CA (default: both)' },
    cluster: { ...clusterOption, help: 'cluster ID (default: random)' },
    days: daysOption('lifetime of the CAs (default: 1825)'),
    'passphrase-file': passphraseOption,
  },
  run: (input, machine) => {
    const path = authorityPath(input);
    const [kind, cluster] = [parseKindOption(input), parseClusterOption(input)];
    const [validDays, passphrase] = [parseDaysOption(input), readPassphraseFile(input, machine)];
    const kinds: readonly AuthorityKind[] = kind === undefined ? ['peer', 'client'] : [kind];
    const directory = createAuthorityDirectory(
      {
        path,
        kinds,
        ...(cluster === undefined ? {} : { cluster }),
        ...(validDays === undefined ? {} : { validDays }),
        ...(passphrase === undefined ? {} : { passphrase }),
      },
      machine,
    );
    const authorities = kinds.map((caKind) => {
      const cert = readGeneration(directory, caKind, 1, machine);
      return {
        kind: caKind,
        certificate: trustPath(path, caKind),
        key: keyPath(path, caKind, 1),
        sealed: passphrase !== undefined,
        keyId: cert.extensions.keyId,
        notAfter: cert.notAfter,
      };
    });
    return {
      data: { cluster: directory.cluster, authorities },
      lines: [
        `cluster ${directory.cluster}`,
        ...authorities.flatMap((ca) =>
          formatFields(`${ca.kind} CA`, {
            certificate: ca.certificate,
            key: `${ca.key}${ca.sealed ? ' (encrypted)' : ''}`,
            'key id': ca.keyId,
            'valid until': formatDate(ca.notAfter),
          }),
        ),
      ],
      advice: [
        `back up ${path} and keep it off the servers`,
        ...(passphrase === undefined ? ['the CA keys are not protected by a passphrase'] : []),
        'next: `stockade-certs node NAME --host HOST`',
      ],
    };
  },
};

const rotationStatus = (directory: AuthorityDirectory, kind: AuthorityKind, machine: Machine) => {
  const state = authorityState(directory, kind);
  return {
    kind,
    stage: stageOf(state),
    issuing: state.issuing,
    trusted: state.trusted,
    holders: activeHolders(directory, kind, machine).map(({ holder, generation }) => ({
      holder,
      generation,
    })),
  };
};

/** Key files of generations that are no longer trusted. */
const retiredKeys = (
  directory: AuthorityDirectory,
  kind: AuthorityKind,
  { files }: Machine,
): string[] => {
  const { issuing, trusted, latest } = authorityState(directory, kind);
  return Array.from({ length: latest }, (_, index) => index + 1)
    .filter((generation) => generation !== issuing && !trusted.includes(generation))
    .map((generation) => keyPath(directory.path, kind, generation))
    .filter((path) => files.status(path) !== undefined);
};

const nextSteps = (
  directory: AuthorityDirectory,
  kind: AuthorityKind,
  machine: Machine,
): string[] => {
  const rotateCommand = `\`stockade-certs rotate --kind ${kind} --directory DIR ...\``;
  const crlFile = crlPath(directory, kind);
  const sharedFiles = [
    trustPath(directory.path, kind),
    ...(machine.files.status(crlFile) === undefined ? [] : [crlFile]),
  ].join(' and ');
  const retired = retiredKeys(directory, kind, machine);
  switch (stageOf(authorityState(directory, kind))) {
    case 'settled':
      return retired.length === 0
        ? []
        : [
            `distribute ${sharedFiles} to all holders and reload, so that they stop trusting the dropped CA`,
            `then destroy ${retired.join(', ')} and every copy`,
          ];
    case 'trust-both':
      return [
        `distribute ${sharedFiles} to all holders and reload`,
        `then run ${rotateCommand}, with --confirm HOLDER for holders on other machines`,
      ];
    case 'reissue':
      return [
        'renew every certificate with `stockade-certs renew`, install it and reload',
        `then run ${rotateCommand}, with --confirm HOLDER for holders on other machines`,
      ];
  }
};

const rotationReport = (
  directory: AuthorityDirectory,
  kinds: readonly AuthorityKind[],
  machine: Machine,
): Report => {
  const statuses = kinds.map((kind) => rotationStatus(directory, kind, machine));
  return {
    data: statuses,
    lines: statuses.flatMap(({ kind, stage, issuing, trusted, holders }) =>
      formatFields(`${kind} CA`, {
        stage,
        signs: `g${issuing}`,
        trusted: trusted.map((generation) => `g${generation}`).join(', '),
        ...Object.fromEntries(holders.map(({ holder, generation }) => [holder, `g${generation}`])),
      }),
    ),
    advice: kinds.flatMap((kind) => nextSteps(directory, kind, machine)),
  };
};

/** Catches mistyped directories and holders. */
const validateEvidence = (
  directory: AuthorityDirectory,
  kind: AuthorityKind,
  { directories, confirmed }: ReadinessEvidence,
  machine: Machine,
): void => {
  const missing = directories.find((path) => !machine.files.isDirectory(path));
  if (missing !== undefined) {
    throw new CodedError('config_invalid', `no such directory: ${missing}`, {
      hint: "pass a holder's certificate directory with --directory",
    });
  }
  const known = new Set(activeHolders(directory, kind, machine).map(({ holder }) => holder));
  const unknown = confirmed.find((holder) => !known.has(holder));
  if (unknown === undefined) return;
  throw new CodedError(
    'config_invalid',
    `${unknown} has no active certificate from the ${kind} CA`,
    { hint: 'list the holders with `stockade-certs rotate --status`' },
  );
};

const parseEvidence = (input: CommandInput): ReadinessEvidence => ({
  directories: input.texts('directory'),
  confirmed: input.texts('confirm').map((text) => formatHolder(parseHolder(text))),
});

const beginRotation = (
  directory: AuthorityDirectory,
  kind: AuthorityKind,
  input: CommandInput,
  machine: Machine,
) => {
  const state = authorityState(directory, kind);
  const generation = state.latest + 1;
  const sealed = isSealedKey(
    machine.files.readSecret(keyPath(directory.path, kind, state.issuing)),
  );
  const readPassphrase = createPassphraseReader(input, machine);
  // The new key inherits the passphrase. Decrypting the old key proves that it was not mistyped.
  if (sealed) loadSigningAuthority(directory, kind, state.issuing, readPassphrase, machine);
  const passphrase =
    sealed || input.text('passphrase-file') !== undefined ? readPassphrase() : undefined;
  const request = { kind, generation, validDays: parseDaysOption(input), passphrase };
  writeGeneration(
    directory,
    request,
    createGeneration(directory.cluster, request, machine),
    machine,
  );
  const trusted = [state.issuing, generation];
  const updatedDirectory = saveState(
    directory,
    kind,
    { ...state, trusted, latest: generation },
    machine,
  );
  // A verifier that checks CRLs rejects all certificates of a CA that has none.
  if (machine.files.status(crlPath(directory, kind)) !== undefined) {
    writeCrls(
      updatedDirectory,
      { kind, validDays: undefined, passphrase: readPassphrase },
      machine,
    );
  }
  return openAuthorityDirectory(directory.path, machine);
};

const requireReadyHolders = (
  directory: AuthorityDirectory,
  kind: AuthorityKind,
  input: CommandInput,
  machine: Machine,
) => {
  const blockers = blockingHolders(directory, kind, parseEvidence(input), machine);
  if (blockers.length === 0 || input.flag('force')) return;
  throw new SafetyCheckError(
    blockers.map(({ holder, message }) => `${holder} ${message}`).join('; '),
    'update these holders, then pass --directory or --confirm for each; --force continues and locks them out',
  );
};

const advanceRotation = (
  directory: AuthorityDirectory,
  kind: AuthorityKind,
  input: CommandInput,
  machine: Machine,
) => {
  const state = authorityState(directory, kind);
  const newest = Math.max(...state.trusted);
  const stage = stageOf(state);
  if (stage === 'settled') return beginRotation(directory, kind, input, machine);
  repairTrustFile(directory, kind, machine);
  requireReadyHolders(directory, kind, input, machine);
  const nextState =
    stage === 'trust-both' ? { ...state, issuing: newest } : { ...state, trusted: [newest] };
  return saveState(directory, kind, nextState, machine);
};

const abortRotation = (directory: AuthorityDirectory, kind: AuthorityKind, machine: Machine) => {
  const state = authorityState(directory, kind);
  if (stageOf(state) === 'trust-both') {
    return saveState(directory, kind, { ...state, trusted: [state.issuing] }, machine);
  }
  throw new SafetyCheckError(
    `the rotation of the ${kind} CA can be aborted only in the trust-both stage`,
    'show the current stage with `stockade-certs rotate --status`',
  );
};

const run = (input: CommandInput, machine: Machine): Report => {
  const directory = openSelectedAuthority(input, machine);
  const kind = parseKindOption(input);
  if (input.flag('status')) {
    const existingKinds = (['peer', 'client'] as const).filter(
      (candidate) => directory.states[candidate] !== undefined,
    );
    return rotationReport(directory, kind === undefined ? existingKinds : [kind], machine);
  }
  if (kind === undefined) throw usageError('--kind is required', input.command);
  return withLock(authorityPath(input), machine, () => {
    const current = openSelectedAuthority(input, machine);
    validateEvidence(current, kind, parseEvidence(input), machine);
    const updatedDirectory = input.flag('abort')
      ? abortRotation(current, kind, machine)
      : advanceRotation(current, kind, input, machine);
    return rotationReport(updatedDirectory, [kind], machine);
  });
};

export const rotate: Command = {
  name: 'rotate',
  parameters: '--kind peer|client | --status',
  summary: 'replace a CA, one stage per call: trust both CAs, reissue, drop the old CA',
  example: 'rotate --kind peer --directory certs/n1 --confirm node:n2',
  failure: 'cannot rotate the CA',
  options: {
    kind: kindOption,
    status: { help: 'show the current stage without changing it' },
    directory: {
      multiple: true,
      value: 'DIR',
      help: "check this holder's directory for readiness (repeatable)",
    },
    confirm: {
      multiple: true,
      value: 'HOLDER',
      help: 'declare this holder ready without checking (repeatable)',
    },
    abort: {
      help: 'cancel the rotation (only in the trust-both stage)',
    },
    force: { help: 'continue even if holders will be locked out' },
    days: daysOption('lifetime of the new CA (default: 1825)'),
    authority: authorityOption,
    'passphrase-file': passphraseOption,
  },
  run,
};

// `ca new` creates the CAs of a cluster. `rotate` replaces one, advancing one stage per call.
import {
  type AuthorityDirectory,
  keyPath,
  openAuthorityDirectory,
  readGeneration,
  repairTrustFile,
  saveState,
  signingAuthority,
  stateOf,
  trustPath,
  withLock,
} from '#certs-tool/ca/directory.ts';
import {
  createAuthorityDirectory,
  newGeneration,
  writeGeneration,
} from '#certs-tool/ca/generations.ts';
import { crlPath, writeCrls } from '#certs-tool/ca/revocation.ts';
import { activeHolders, blockingHolders, type Evidence, stageOf } from '#certs-tool/ca/rotation.ts';
import { formatDate, formatFields, SafetyCheckError } from '#certs-tool/messages.ts';
import type { AuthorityKind } from '#certs-tool/pki/authority.ts';
import { formatHolder, parseHolder } from '#certs-tool/pki/holder.ts';
import { isSealedKey } from '#certs-tool/pki/sealed-key.ts';
import type { Machine } from '#certs-tool/system.ts';
import { CodedError } from '#errors.ts';
import {
  authorityDirectoryFrom,
  authorityOption,
  authorityPath,
  type Command,
  type CommandInput,
  clusterFrom,
  clusterOption,
  daysFrom,
  daysOption,
  givenPassphrase,
  kindFrom,
  kindOption,
  passphraseFrom,
  passphraseOption,
  type Report,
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
    const [kind, cluster] = [kindFrom(input), clusterFrom(input)];
    const [validDays, passphrase] = [daysFrom(input), givenPassphrase(input, machine)];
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
    const created = kinds.map((one) => {
      const view = readGeneration(directory, one, 1, machine);
      return {
        kind: one,
        certificate: trustPath(path, one),
        key: keyPath(path, one, 1),
        sealed: passphrase !== undefined,
        keyId: view.extensions.keyId,
        notAfter: view.notAfter,
      };
    });
    return {
      data: { cluster: directory.cluster, authorities: created },
      lines: [
        `cluster ${directory.cluster}`,
        ...created.flatMap((one) =>
          formatFields(`${one.kind} CA`, {
            certificate: one.certificate,
            key: `${one.key}${one.sealed ? ' (encrypted)' : ''}`,
            'key id': one.keyId,
            'valid until': formatDate(one.notAfter),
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

const statusOf = (directory: AuthorityDirectory, kind: AuthorityKind, machine: Machine) => {
  const state = stateOf(directory, kind);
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
  const { issuing, trusted, latest } = stateOf(directory, kind);
  return Array.from({ length: latest }, (_, index) => index + 1)
    .filter((generation) => generation !== issuing && !trusted.includes(generation))
    .map((generation) => keyPath(directory.path, kind, generation))
    .filter((path) => files.stateOf(path) !== undefined);
};

const nextSteps = (
  directory: AuthorityDirectory,
  kind: AuthorityKind,
  machine: Machine,
): string[] => {
  const again = `\`stockade-certs rotate --kind ${kind} --directory DIR ...\``;
  const list = crlPath(directory, kind);
  const shared = [
    trustPath(directory.path, kind),
    ...(machine.files.stateOf(list) === undefined ? [] : [list]),
  ].join(' and ');
  const retired = retiredKeys(directory, kind, machine);
  switch (stageOf(stateOf(directory, kind))) {
    case 'settled':
      return retired.length === 0
        ? []
        : [
            `distribute ${shared} to all holders and reload, so that they stop trusting the dropped CA`,
            `then destroy ${retired.join(', ')} and every copy`,
          ];
    case 'trust-both':
      return [
        `distribute ${shared} to all holders and reload`,
        `then run ${again}, with --confirm HOLDER for holders on other machines`,
      ];
    case 'reissue':
      return [
        'renew every certificate with `stockade-certs renew`, install it and reload',
        `then run ${again}, with --confirm HOLDER for holders on other machines`,
      ];
  }
};

const reportOf = (
  directory: AuthorityDirectory,
  kinds: readonly AuthorityKind[],
  machine: Machine,
): Report => {
  const all = kinds.map((kind) => statusOf(directory, kind, machine));
  return {
    data: all,
    lines: all.flatMap(({ kind, stage, issuing, trusted, holders }) =>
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
const requireEvidence = (
  directory: AuthorityDirectory,
  kind: AuthorityKind,
  { directories, confirmed }: Evidence,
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

const evidenceFrom = (input: CommandInput): Evidence => ({
  directories: input.texts('directory'),
  confirmed: input.texts('confirm').map((text) => formatHolder(parseHolder(text))),
});

const begin = (
  directory: AuthorityDirectory,
  kind: AuthorityKind,
  input: CommandInput,
  machine: Machine,
) => {
  const state = stateOf(directory, kind);
  const generation = state.latest + 1;
  const sealed = isSealedKey(
    machine.files.readSecret(keyPath(directory.path, kind, state.issuing)),
  );
  const readPassphrase = passphraseFrom(input, machine);
  // The new key inherits the passphrase. Decrypting the old key proves that it was not mistyped.
  if (sealed) signingAuthority(directory, kind, state.issuing, readPassphrase, machine);
  const passphrase =
    sealed || input.text('passphrase-file') !== undefined ? readPassphrase() : undefined;
  const requested = { kind, generation, validDays: daysFrom(input), passphrase };
  writeGeneration(
    directory,
    requested,
    newGeneration(directory.cluster, requested, machine),
    machine,
  );
  const trusted = [state.issuing, generation];
  const after = saveState(directory, kind, { ...state, trusted, latest: generation }, machine);
  // A verifier that checks CRLs rejects all certificates of a CA that has none.
  if (machine.files.stateOf(crlPath(directory, kind)) !== undefined) {
    writeCrls(after, { kind, validDays: undefined, passphrase: readPassphrase }, machine);
  }
  return openAuthorityDirectory(directory.path, machine);
};

const requireReadyHolders = (
  directory: AuthorityDirectory,
  kind: AuthorityKind,
  input: CommandInput,
  machine: Machine,
) => {
  const missing = blockingHolders(directory, kind, evidenceFrom(input), machine);
  if (missing.length === 0 || input.flag('force')) return;
  throw new SafetyCheckError(
    missing.map(({ holder, message }) => `${holder} ${message}`).join('; '),
    'update these holders, then pass --directory or --confirm for each; --force continues and locks them out',
  );
};

const advance = (
  directory: AuthorityDirectory,
  kind: AuthorityKind,
  input: CommandInput,
  machine: Machine,
) => {
  const state = stateOf(directory, kind);
  const newest = Math.max(...state.trusted);
  const stage = stageOf(state);
  if (stage === 'settled') return begin(directory, kind, input, machine);
  repairTrustFile(directory, kind, machine);
  requireReadyHolders(directory, kind, input, machine);
  const after =
    stage === 'trust-both' ? { ...state, issuing: newest } : { ...state, trusted: [newest] };
  return saveState(directory, kind, after, machine);
};

const abort = (directory: AuthorityDirectory, kind: AuthorityKind, machine: Machine) => {
  const state = stateOf(directory, kind);
  if (stageOf(state) === 'trust-both') {
    return saveState(directory, kind, { ...state, trusted: [state.issuing] }, machine);
  }
  throw new SafetyCheckError(
    `the rotation of the ${kind} CA can be aborted only in the trust-both stage`,
    'show the current stage with `stockade-certs rotate --status`',
  );
};

const run = (input: CommandInput, machine: Machine): Report => {
  const directory = authorityDirectoryFrom(input, machine);
  const kind = kindFrom(input);
  if (input.flag('status')) {
    const present = (['peer', 'client'] as const).filter(
      (one) => directory.states[one] !== undefined,
    );
    return reportOf(directory, kind === undefined ? present : [kind], machine);
  }
  if (kind === undefined) throw usageError('--kind is required', input.command);
  return withLock(authorityPath(input), machine, () => {
    const current = authorityDirectoryFrom(input, machine);
    requireEvidence(current, kind, evidenceFrom(input), machine);
    const after = input.flag('abort')
      ? abort(current, kind, machine)
      : advance(current, kind, input, machine);
    return reportOf(after, [kind], machine);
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

// `ca new`: makes the two authorities of a cluster.
import {
  type AuthorityFolder,
  generationView,
  keyPath,
  mendTrust,
  openAuthorityFolder,
  saveState,
  signingAuthority,
  stateOf,
  trustPath,
  whileLocked,
} from '#certs-tool/ca/directory.ts';
import {
  createAuthorityFolder,
  newGeneration,
  placeGeneration,
} from '#certs-tool/ca/generations.ts';
import { listPath, writeLists } from '#certs-tool/ca/revocation.ts';
import { type Evidence, holdersInForce, missingFor, stageOf } from '#certs-tool/ca/rotation.ts';
import { dateText, fields, GuardRefusal } from '#certs-tool/messages.ts';
import type { AuthorityKind } from '#certs-tool/pki/authority.ts';
import { holderFrom, holderText } from '#certs-tool/pki/holder.ts';
import { isSealedKey } from '#certs-tool/pki/sealed-key.ts';
import { CodedError } from '#errors.ts';
import {
  authorityFolderFrom,
  authorityOption,
  authorityPath,
  type Command,
  clusterFrom,
  clusterOption,
  daysFrom,
  daysOption,
  givenPassphrase,
  kindFrom,
  kindOption,
  type Machine,
  passphraseFrom,
  passphraseOption,
  type Report,
  type Typed,
  usageError,
} from './command.ts';

/** Makes an authority folder with the peer CA and the client CA. */
export const caNew: Command = {
  name: 'ca new',
  parameters: '',
  summary: 'make the two CAs of a cluster: one signs nodes, one HTTPS servers and users',
  example: 'ca new --authority authority --passphrase-file passphrase.txt',
  failure: 'no CA was made',
  words: { min: 0, max: 0 },
  options: {
    authority: authorityOption,
    kind: { ...kindOption, help: 'only this one (default: both)' },
    cluster: { ...clusterOption, help: 'cluster id (default: a new random one)' },
    days: daysOption('lifetime of the CAs (default 1825)'),
    'passphrase-file': passphraseOption,
  },
  run: (typed, machine) => {
    const path = authorityPath(typed);
    const [kind, cluster] = [kindFrom(typed), clusterFrom(typed)];
    const [validDays, passphrase] = [daysFrom(typed), givenPassphrase(typed, machine)];
    const kinds: readonly AuthorityKind[] = kind === undefined ? ['peer', 'client'] : [kind];
    const folder = createAuthorityFolder(
      {
        path,
        kinds,
        ...(cluster === undefined ? {} : { cluster }),
        ...(validDays === undefined ? {} : { validDays }),
        ...(passphrase === undefined ? {} : { passphrase }),
      },
      machine,
    );
    const made = kinds.map((one) => {
      const view = generationView(folder, one, 1, machine);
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
      data: { cluster: folder.cluster, authorities: made },
      lines: [
        `cluster ${folder.cluster}`,
        ...made.flatMap((one) =>
          fields(`${one.kind} CA`, {
            certificate: one.certificate,
            key: `${one.key}${one.sealed ? ' (under the passphrase)' : ''}`,
            'key id': one.keyId,
            'valid until': dateText(one.notAfter),
          }),
        ),
      ],
      advice: [
        `keep ${path} off the servers and in a backup`,
        ...(passphrase === undefined ? ['the CA keys are not under a passphrase'] : []),
        'next: `stockade-certs node NAME --host HOST`',
      ],
    };
  },
};

// `rotate`: replaces a CA in stages, one a call, and refuses a stage while somebody would be cut
// off.

const statusOf = (folder: AuthorityFolder, kind: AuthorityKind, machine: Machine) => {
  const state = stateOf(folder, kind);
  return {
    kind,
    stage: stageOf(state),
    issuing: state.issuing,
    trusted: state.trusted,
    holders: holdersInForce(folder, kind, machine).map(({ holder, generation }) => ({
      holder,
      generation,
    })),
  };
};

/** Keys of generations that sign no more, as far as their files are still there. */
const retiredKeys = (
  folder: AuthorityFolder,
  kind: AuthorityKind,
  { files }: Machine,
): string[] => {
  const { issuing, trusted, latest } = stateOf(folder, kind);
  return Array.from({ length: latest }, (_, index) => index + 1)
    .filter((generation) => generation !== issuing && !trusted.includes(generation))
    .map((generation) => keyPath(folder.path, kind, generation))
    .filter((path) => files.stateOf(path) !== undefined);
};

const next = (folder: AuthorityFolder, kind: AuthorityKind, machine: Machine): string[] => {
  const again = `\`stockade-certs rotate --kind ${kind} --folder DIR ...\``;
  const list = listPath(folder, kind);
  const shared = [
    trustPath(folder.path, kind),
    ...(machine.files.stateOf(list) === undefined ? [] : [list]),
  ].join(' and ');
  const retired = retiredKeys(folder, kind, machine);
  switch (stageOf(stateOf(folder, kind))) {
    case 'settled':
      return retired.length === 0
        ? []
        : [
            `copy ${shared} to everybody and reload: what a dropped CA signed is trusted no more`,
            `then destroy ${retired.join(', ')} and every copy`,
          ];
    case 'trust-both':
      return [
        `copy ${shared} to everybody and reload`,
        `then ${again}, or --confirm HOLDER for those whose folder is not here`,
      ];
    case 'reissue':
      return [
        'renew every certificate with `stockade-certs renew`, put it in place and reload',
        `then ${again}, or --confirm HOLDER for those whose folder is not here`,
      ];
  }
};

const reportOf = (
  folder: AuthorityFolder,
  kinds: readonly AuthorityKind[],
  machine: Machine,
): Report => {
  const all = kinds.map((kind) => statusOf(folder, kind, machine));
  return {
    data: all,
    lines: all.flatMap(({ kind, stage, issuing, trusted, holders }) =>
      fields(`${kind} CA`, {
        stage,
        signs: `g${issuing}`,
        trusted: trusted.map((generation) => `g${generation}`).join(', '),
        ...Object.fromEntries(holders.map(({ holder, generation }) => [holder, `g${generation}`])),
      }),
    ),
    advice: kinds.flatMap((kind) => next(folder, kind, machine)),
  };
};

/** What is brought forward must be there: a name with a slip in it proves nothing. */
const requireEvidence = (
  folder: AuthorityFolder,
  kind: AuthorityKind,
  { folders, confirmed }: Evidence,
  machine: Machine,
): void => {
  const missing = folders.find((path) => !machine.files.leadsToFolder(path));
  if (missing !== undefined) {
    throw new CodedError('config_invalid', `there is no folder ${missing}`, {
      hint: "name a holder's folder with --folder",
    });
  }
  const known = new Set(holdersInForce(folder, kind, machine).map(({ holder }) => holder));
  const unknown = confirmed.find((holder) => !known.has(holder));
  if (unknown === undefined) return;
  throw new CodedError(
    'config_invalid',
    `${unknown} has no certificate of the ${kind} CA in force to be confirmed`,
    { hint: 'see the holders with `stockade-certs rotate --status`' },
  );
};

const evidenceFrom = (typed: Typed): Evidence => ({
  folders: typed.texts('folder'),
  confirmed: typed.texts('confirm').map((text) => holderText(holderFrom(text))),
});

const begin = (folder: AuthorityFolder, kind: AuthorityKind, typed: Typed, machine: Machine) => {
  const state = stateOf(folder, kind);
  const generation = state.latest + 1;
  const sealed = isSealedKey(machine.files.readSecret(keyPath(folder.path, kind, state.issuing)));
  const ask = passphraseFrom(typed, machine);
  // A CA under a passphrase is not replaced by one without, nor under a mistyped one: the old key
  // must open. One without may get one.
  if (sealed) signingAuthority(folder, kind, state.issuing, ask, machine);
  const passphrase = sealed || typed.text('passphrase-file') !== undefined ? ask() : undefined;
  const wanted = { kind, generation, validDays: daysFrom(typed), passphrase };
  placeGeneration(folder, wanted, newGeneration(folder.cluster, wanted, machine), machine);
  const trusted = [state.issuing, generation];
  const after = saveState(folder, kind, { ...state, trusted, latest: generation }, machine);
  // Who reads revocation lists refuses everybody below a CA without one.
  if (machine.files.stateOf(listPath(folder, kind)) !== undefined) {
    writeLists(after, { kind, validDays: undefined, passphrase: ask }, machine);
  }
  return openAuthorityFolder(folder.path, machine);
};

const guard = (folder: AuthorityFolder, kind: AuthorityKind, typed: Typed, machine: Machine) => {
  const missing = missingFor(folder, kind, evidenceFrom(typed), machine);
  if (missing.length === 0 || typed.flag('force')) return;
  throw new GuardRefusal(
    missing.map(({ holder, why }) => `${holder} ${why}`).join('; '),
    'bring them along and name their --folder or --confirm them; --force goes on and cuts them off',
  );
};

const advance = (folder: AuthorityFolder, kind: AuthorityKind, typed: Typed, machine: Machine) => {
  const state = stateOf(folder, kind);
  const newest = Math.max(...state.trusted);
  const stage = stageOf(state);
  if (stage === 'settled') return begin(folder, kind, typed, machine);
  mendTrust(folder, kind, machine);
  guard(folder, kind, typed, machine);
  const after =
    stage === 'trust-both' ? { ...state, issuing: newest } : { ...state, trusted: [newest] };
  return saveState(folder, kind, after, machine);
};

const abort = (folder: AuthorityFolder, kind: AuthorityKind, machine: Machine) => {
  const state = stateOf(folder, kind);
  if (stageOf(state) === 'trust-both') {
    return saveState(folder, kind, { ...state, trusted: [state.issuing] }, machine);
  }
  throw new GuardRefusal(
    `the ${kind} CA is not in the stage trust-both, the only one with a way back`,
    'see where it stands with `stockade-certs rotate --status`',
  );
};

const run = (typed: Typed, machine: Machine): Report => {
  const folder = authorityFolderFrom(typed, machine);
  const kind = kindFrom(typed);
  if (typed.flag('status')) {
    const there = (['peer', 'client'] as const).filter((one) => folder.states[one] !== undefined);
    return reportOf(folder, kind === undefined ? there : [kind], machine);
  }
  if (kind === undefined) throw usageError('--kind is missing', typed.command);
  return whileLocked(authorityPath(typed), machine, () => {
    const current = authorityFolderFrom(typed, machine);
    requireEvidence(current, kind, evidenceFrom(typed), machine);
    const after = typed.flag('abort')
      ? abort(current, kind, machine)
      : advance(current, kind, typed, machine);
    return reportOf(after, [kind], machine);
  });
};

/** Replaces a CA, one stage a call. */
export const rotate: Command = {
  name: 'rotate',
  parameters: '--kind peer|client | --status',
  summary:
    'replace a CA in stages, one a call: trust both, reissue, drop the old; --status tells where it stands',
  example: 'rotate --kind peer --folder certs/n1 --confirm node:n2',
  failure: 'the rotation stands where it stood',
  words: { min: 0, max: 0 },
  options: {
    kind: kindOption,
    status: { type: 'boolean', help: 'tell where the rotation stands, change nothing' },
    folder: {
      type: 'string',
      multiple: true,
      value: 'DIR',
      help: "a holder's folder that shows it is ready for the next stage; repeat for more",
    },
    confirm: {
      type: 'string',
      multiple: true,
      value: 'HOLDER',
      help: 'take your word that this holder is ready; repeat for more',
    },
    abort: {
      type: 'boolean',
      help: 'go back, possible while both are trusted and the old one signs',
    },
    force: { type: 'boolean', help: 'go on although holders will be cut off' },
    days: daysOption('lifetime of the new CA (default 1825)'),
    authority: authorityOption,
    'passphrase-file': passphraseOption,
  },
  run,
};

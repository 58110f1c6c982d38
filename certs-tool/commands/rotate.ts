// `rotate` replaces a CA, advancing one stage per call. To avoid an outage, all holders first trust
// both CAs, then receive certificates from the new CA, and only then is the old CA dropped.
import type { AuthorityDirectory, AuthorityState } from '#certs-tool/ca/directory.ts';
import { entriesOf, exists, holderPaths, readText } from '#certs-tool/files.ts';
import type { AuthorityKind } from '#certs-tool/pki/authority.ts';
import { formatHolder, holderOf, parseHolder, profiles } from '#certs-tool/pki/holder.ts';
import { parseCertificate } from '#certs-tool/pki/parse.ts';
import { CodedError } from '#errors.ts';
import { kindOption, openAuthority, signingCommand } from './options.ts';
import { formatFields, printReport } from './report.ts';

const stageOf = ({ issuing, trusted }: AuthorityState) => {
  if (trusted.length === 1) return 'settled';
  return issuing === trusted[0] ? 'trust-both' : 'reissue';
};

/** The generation of each holder's newest certificate that is neither expired nor revoked. */
const activeHolders = (directory: AuthorityDirectory, kind: AuthorityKind) => {
  const revoked = new Set(directory.revoked.read().map(({ serial }) => serial));
  const records = directory.issued
    .read()
    .filter((record) => record.kind === kind && !revoked.has(record.serial))
    .filter(({ notAfter }) => Date.parse(notAfter) > Date.now());
  return new Map(records.map(({ holder, generation }) => [holder, generation]));
};

/** The holders whose files in `path` show that they are ready for the next stage. */
const readyHolders = (path: string, directory: AuthorityDirectory, kind: AuthorityKind) => {
  const state = directory.state(kind);
  const entries = entriesOf(path);
  if (entries === undefined) throw new CodedError('config_invalid', `no such directory: ${path}`);
  return entries
    .filter((entry) => entry.endsWith('.crt'))
    .flatMap((entry) => {
      const certificate = parseCertificate(readText(entry));
      const holder = holderOf(certificate);
      if (holder === undefined || profiles[holder.kind].ca !== kind) return [];
      const { trust } = holderPaths(path, holder);
      const bundle = exists(trust) ? readText(trust) : '';
      const isReady =
        stageOf(state) === 'reissue'
          ? directory.issuerOf(kind, certificate) === state.issuing
          : state.trusted.every((one) => bundle.includes(directory.certificate(kind, one)));
      return isReady ? [formatHolder(holder)] : [];
    });
};

type RotateOptions = ReturnType<typeof rotate.opts>;

const requireReady = (
  directory: AuthorityDirectory,
  kind: AuthorityKind,
  options: RotateOptions,
) => {
  const state = directory.state(kind);
  const holders = activeHolders(directory, kind);
  const confirmed = (options.confirm ?? []).map((text) => formatHolder(parseHolder(text)));
  const unknown = confirmed.find((holder) => !holders.has(holder));
  if (unknown !== undefined) {
    throw new CodedError(
      'config_invalid',
      `${unknown} has no active certificate from the ${kind} CA`,
    );
  }
  const checked = (options.directory ?? []).flatMap((path) => readyHolders(path, directory, kind));
  const isReissue = stageOf(state) === 'reissue';
  const problems = [...holders].flatMap(([holder, generation]) => {
    if (isReissue && generation !== state.issuing)
      return [`${holder} has no certificate from the new CA`];
    if (confirmed.includes(holder) || checked.includes(holder)) return [];
    return [
      `${holder} is not known to ${isReissue ? 'use its new certificate' : 'trust the new CA'}`,
    ];
  });
  if (problems.length === 0 || options.force) return;
  throw new CodedError('safety_check', problems.join('; '), {
    hint: 'update these holders, then pass --directory or --confirm for each; --force continues and locks them out',
  });
};

const advance = (directory: AuthorityDirectory, kind: AuthorityKind, options: RotateOptions) => {
  const state = directory.state(kind);
  const stage = stageOf(state);
  if (options.abort && stage !== 'trust-both') {
    throw new CodedError('safety_check', 'a rotation can be aborted only in the trust-both stage');
  }
  if (options.abort)
    return directory.saveStates({ [kind]: { ...state, trusted: [state.issuing] } });
  if (stage === 'settled') return directory.addGeneration(kind, options.days);
  // Rebuilds a trust file that a crash left behind the state.
  directory.saveStates({ [kind]: state });
  requireReady(directory, kind, options);
  const change = stage === 'trust-both' ? { issuing: state.latest } : { trusted: [state.latest] };
  directory.saveStates({ [kind]: { ...state, ...change } });
};

const nextSteps = (directory: AuthorityDirectory, kind: AuthorityKind): readonly string[] => {
  const state = directory.state(kind);
  const distribute = `distribute ${directory.trustPath(kind)} to all holders`;
  const again = 'then rotate again, with --directory DIR or --confirm HOLDER for each holder';
  if (stageOf(state) === 'trust-both') return [distribute, again];
  if (stageOf(state) === 'reissue') return ['renew and install every certificate', again];
  return state.latest === 1 ? [] : [distribute, 'then destroy every copy of the dropped key'];
};

const collect = (text: string, previous: readonly string[] = []) => [...previous, text];

export const rotate = signingCommand('rotate', '1825')
  .description('replace a CA, one stage per call: trust both CAs, reissue, drop the old CA')
  .addOption(kindOption)
  .option('--status', 'show the current stage without changing it')
  .option('--directory <DIR>', "check this holder's directory for readiness (repeatable)", collect)
  .option('--confirm <HOLDER>', 'declare this holder ready without checking (repeatable)', collect)
  .option('--abort', 'cancel the rotation (only in the trust-both stage)')
  .option('--force', 'continue even if holders will be locked out');

rotate.action((options, command) => {
  const directory = openAuthority(options);
  if (!options.status) {
    const kind = options.kind ?? command.error('--kind is required');
    directory.withLock(() => advance(directory, kind, options));
  }
  const kinds = options.kind === undefined ? directory.kinds() : [options.kind];
  const statuses = kinds.map((kind) => {
    const { issuing, trusted } = directory.state(kind);
    const holders = [...activeHolders(directory, kind)].map(([holder, generation]) => ({
      holder,
      generation,
    }));
    return { kind, stage: stageOf(directory.state(kind)), issuing, trusted, holders };
  });
  printReport(options, {
    data: statuses,
    lines: statuses.flatMap(({ kind, stage, issuing, trusted, holders }) =>
      formatFields(`${kind} CA`, {
        stage,
        signs: `g${issuing}`,
        trusted: trusted.map((generation) => `g${generation}`).join(', '),
        ...Object.fromEntries(holders.map(({ holder, generation }) => [holder, `g${generation}`])),
      }),
    ),
    advice: kinds.flatMap((kind) => nextSteps(directory, kind)),
  });
});

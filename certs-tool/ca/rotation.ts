// Replaces CAs in a running cluster. To avoid an outage, all members first trust both generations,
// then get certificates from the new one, and only then drop the old one. The authority directory
// records the stage, and every step can be repeated, so an interrupted rotation simply continues.
import { dirname, join } from 'node:path';
import { setTimeout } from 'node:timers/promises';
import { CodedError } from '#base/errors.ts';
import { followLink, publicFileMode, systemFiles } from '#base/io/file-system.ts';
import { replaceFiles } from '#base/io/write-file-atomically.ts';
import { exists, keyPathOf, readPemFile } from '#certs-tool/files.ts';
import { holderOf } from '#certs-tool/pki/holder.ts';
import { parseCertificate } from '#certs-tool/pki/parse.ts';
import type { Report, Survey } from '#cluster/renewal/renewal-messages.ts';
import type { AuthorityKind } from '#security/tls/certificate.ts';
import { certificateIdOf } from '#security/tls/deny-list.ts';
import { type ClusterRenewal, namesIn, throwIfAny } from './cluster-renewal.ts';
import type { AuthorityDirectory, AuthorityState } from './directory.ts';

const retryMs = 500;
/** With `force`, how often a read replica may fail a stage before it is skipped. */
const replicaAttemptsMax = 4;

export interface RotationOptions {
  /** The CAs to replace. Ignored while a rotation is unfinished. */
  readonly kinds: readonly AuthorityKind[];
  readonly areClientsReady: boolean;
  /** How long each stage waits for the members. */
  readonly waitMs: number;
  /**
   * Skips members that are down or denied and read replicas that keep failing, and ignores user
   * certificates from the old CA.
   */
  readonly force: boolean;
  readonly progress: (line: string) => void;
}

/**
 * Starts or continues a rotation, and resolves when it is complete.
 *
 * @throws CodedError `safety_check` if it needs the operator, or a member's error after `waitMs`
 */
export const rotateAuthorities = async (
  authority: AuthorityDirectory,
  renewal: ClusterRenewal,
  options: RotationOptions,
): Promise<void> => {
  const unfinished = () => authority.kinds().filter((kind) => authority.state(kind).isRotating);
  const [expired] = expiredAuthorities(authority);
  if (expired !== undefined) {
    const message = `the ${expired} CA has expired, if this machine's clock is right`;
    throw new CodedError('safety_check', message, { hint: 'Run: stockade rotate-ca --expired' });
  }
  // Checks the cluster and the clock before any CA is created.
  await renewal.survey();
  authority.withLock(() => {
    if (unfinished().length === 0) authority.addGenerations(options.kinds);
  });
  for (const kind of unfinished()) await rotate(kind, authority, renewal, options);
};

/** The CAs that can no longer issue, by this machine's clock. */
export const expiredAuthorities = (authority: AuthorityDirectory): readonly AuthorityKind[] =>
  authority
    .kinds()
    .filter(
      (kind) => parseCertificate(authority.certificate(kind)).validToDate.getTime() <= Date.now(),
    );

/**
 * Lets new CAs issue in place of expired ones, without the cluster, which cannot connect. The
 * operator does the first stage with `trust-ca`, and {@link rotateAuthorities} does the others.
 */
export const replaceExpiredAuthorities = (authority: AuthorityDirectory): void =>
  authority.withLock(() => {
    for (const kind of expiredAuthorities(authority)) {
      if (!authority.state(kind).isRotating) authority.addGenerations([kind]);
      const state = authority.state(kind);
      authority.saveStates({ [kind]: { ...state, issuing: state.latest } });
    }
  });

const rotate = async (
  kind: AuthorityKind,
  authority: AuthorityDirectory,
  renewal: ClusterRenewal,
  options: RotationOptions,
): Promise<void> => {
  const { latest } = authority.state(kind);
  const advance = (change: Partial<AuthorityState>): void =>
    authority.withLock(() => {
      // Another command may have finished this rotation and started the next.
      const state = authority.state(kind);
      if (state.latest === latest) authority.saveStates({ [kind]: { ...state, ...change } });
    });
  const stage = (title: string, step: Step): Promise<void> => {
    options.progress(`${kind} CA, stage ${title}`);
    return untilAllPass(renewal, step, options);
  };

  if (authority.state(kind).issuing !== latest) {
    // Also rebuilds a trust file that a crash left behind the state.
    advance({});
    await stage('1 of 3: trust the new CA', (name, report) =>
      renewal.updateTrust(name, report, kind),
    );
    if (kind === 'client' && !options.areClientsReady) {
      throw new CodedError('safety_check', 'the rotation waits for the clients', {
        hint: `Give every client ${authority.trustPath(kind)}, which has both CAs. Then run: stockade rotate-ca --clients-ready`,
      });
    }
    advance({ issuing: latest });
  }

  if (authority.state(kind).trusted.length > 1) {
    const leaf = kind === 'peer' ? 'peer' : 'https';
    const newCa = certificateIdOf(parseCertificate(authority.certificate(kind))).issuer;
    await stage('2 of 3: replace the certificates', async (name, report, survey) => {
      const pem = report.certificates[leaf];
      if (pem !== '' && authority.issuerOf(kind, parseCertificate(pem)) !== latest) {
        await renewal.reissue(survey, name, report, [leaf]);
      }
      // Dropping a CA cuts the connections that rely on it, so let the members reconnect first.
      if (kind === 'peer' && pem !== '' && report.linkIssuers.some((issuer) => issuer !== newCa)) {
        throw new CodedError('not_ready', 'it has connections from before the renewal');
      }
    });
    if (kind === 'client') renewAdministrator(authority);
    if (kind === 'client' && !options.force) requireUsersRenewed(authority, latest);
    advance({ trusted: [latest] });
  }

  await stage('3 of 3: drop the old CA', (name, report) =>
    renewal.updateTrust(name, report, kind, true),
  );
  advance({ isRotating: false });
};

type Step = (name: string, report: Report, survey: Survey) => Promise<unknown>;

/** Repeats a step until it has passed for all members in one round. */
const untilAllPass = async (
  renewal: ClusterRenewal,
  step: Step,
  { waitMs, force, progress }: RotationOptions,
): Promise<void> => {
  const deadlineMs = performance.now() + waitMs;
  let replicaAttempts = 0;
  for (let reported = ''; ; await setTimeout(retryMs)) {
    try {
      const survey = await renewal.survey();
      if (!survey.hasQuorum) throw new CodedError('no_leader', 'there is no quorum');
      const names = namesIn(survey.reports, force ? [] : survey.missing);
      const failures = [
        ...(await renewal.forEach(survey, names, (name, report) => step(name, report, survey))),
      ];
      const required = failures.filter(([name]) => !(force && survey.replicas?.includes(name)));
      throwIfAny(new Map(required));
      replicaAttempts += 1;
      if (failures.length > 0 && replicaAttempts < replicaAttemptsMax) continue;
      for (const [name, reason] of survey.missing) progress(`${name} is skipped: ${reason}`);
      for (const [name, { message }] of failures) progress(`${name} is skipped: ${message}`);
      return;
    } catch (error) {
      if (!(error instanceof CodedError)) throw error;
      // These need the operator, and their hints say what to do.
      if (error.code === 'safety_check' || error.code === 'config_invalid') throw error;
      if (performance.now() >= deadlineMs) {
        throw new CodedError(error.code, `the rotation is not finished: ${error.message}`, {
          hint: 'Start or remove the member, and run the command again. --force locks it out.',
        });
      }
      if (error.message !== reported) progress(`waiting for ${error.message}`);
      reported = error.message;
    }
  }
};

/** @throws CodedError `safety_check` if a user still has a certificate of an older CA */
const requireUsersRenewed = (authority: AuthorityDirectory, generation: number): void => {
  const revoked = authority.withdrawnSerials();
  const newest = new Map(authority.issued.read().map((record) => [record.holder, record]));
  const users = [...newest.values()]
    .filter((record) => record.holder.startsWith('user:') && record.generation !== generation)
    .filter(({ serial, notAfter }) => !revoked.has(serial) && Date.parse(notAfter) > Date.now())
    .map(({ holder }) => holder);
  if (users.length === 0) return;
  throw new CodedError(
    'safety_check',
    `certificates from the old CA are still valid: ${users.join(', ')}`,
    {
      hint: 'Replace them with `stockade-certs renew` or revoke them, and run the command again. --force locks them out.',
    },
  );
};

/**
 * `init` and `up` leave the administrator's certificate beside the authority directory. It gets a
 * new key, because the old one may be stolen, and denied on a node without this directory.
 */
const renewAdministrator = (authority: AuthorityDirectory): void => {
  const path = join(dirname(authority.path), 'admin.crt');
  if (!exists(path) || !exists(keyPathOf(path))) return;
  const current = parseCertificate(readPemFile(path));
  const holder = holderOf(current);
  const serial = current.serialNumber.toLowerCase();
  const isRenewable =
    authority.issuerOf('client', current) === authority.state('client').trusted[0] &&
    current.validToDate.getTime() > Date.now() &&
    !authority.revoked.read().some((record) => record.serial === serial);
  if (holder?.kind !== 'user' || !isRenewable) return;
  const { certificate, key } = authority.issueWithKey(holder, { hosts: [] });
  // The key goes first: after a crash in between, the old certificate is renewed again.
  replaceFiles(
    [
      { path: followLink(keyPathOf(path)), content: Buffer.from(key) },
      { path, content: Buffer.from(certificate), mode: publicFileMode },
    ],
    systemFiles,
  );
};

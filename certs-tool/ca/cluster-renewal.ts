// The CA's side of renewal in a running cluster (docs/internals/formats.md#certificate-renewal). A
// member supplies only its public keys: its name comes from the membership, its hosts from the CA.
import { createPublicKey, sign } from 'node:crypto';
import { CodedError, toCodedError } from '#base/errors.ts';
import { nodeNameFrom } from '#base/identity/names.ts';
import { altNamesOf, isP256, parseCertificate } from '#certs-tool/pki/parse.ts';
import {
  authorityOfLeaf,
  type Change,
  dueCertificates,
  type LeafName,
  leafNames,
  orderBytes,
  type RenewalService,
  type Report,
  type Survey,
} from '#cluster/renewal/renewal-messages.ts';
import { type AuthorityKind, backdateMs } from '#security/tls/certificate.ts';
import { dayMs } from '#security/tls/certificate-expiry.ts';
import { certificateBlocksIn } from '#security/tls/pem.ts';
import type { AuthorityDirectory } from './directory.ts';
import { provenHosts } from './proven-hosts.ts';

/** Less than the backdating, so that a new certificate is valid on the other nodes at once. */
const clockDifferenceMsMax = 0.8 * backdateMs;

const attemptsMax = 3;

/** The members for which a step failed, each with its error. */
export type Failures = ReadonlyMap<string, CodedError>;

/** @throws CodedError that names each failure, with the code and hint of the first */
export const throwIfAny = (failures: Failures): void => {
  const [first] = failures.values();
  if (first === undefined) return;
  const messages = [...failures].map(([name, { message }]) => `${name}: ${message}`);
  throw new CodedError(first.code, messages.join('; '), first.details);
};

/** The sorted names in the lists of a survey. */
export const namesIn = (...lists: (Survey['reports'] | Survey['missing'])[]): readonly string[] =>
  lists.flatMap((list) => list.map(([name]) => name)).sort();

/** Only these reports may stop the renewal of other members: a read replica is not trusted. */
const votersReports = ({ reports, replicas = [] }: Survey): Survey['reports'] =>
  reports.filter(([name]) => !replicas.includes(name));

export interface RenewOptions {
  /** By default, all members that have reported. */
  readonly names?: readonly string[];
  readonly onlyDue?: boolean;
  /** Replaces the hosts on record. */
  readonly hosts?: readonly string[] | undefined;
}

export class ClusterRenewal {
  readonly #authority: AuthorityDirectory;
  readonly #node: RenewalService;
  readonly #progress: (line: string) => void;

  /** @param node the local voter, which relays to the other members */
  constructor(
    authority: AuthorityDirectory,
    node: RenewalService,
    progress: (line: string) => void,
  ) {
    this.#authority = authority;
    this.#node = node;
    this.#progress = progress;
  }

  /**
   * Collects the members' reports.
   *
   * @throws CodedError `safety_check` unless most voters agree with this machine's clock
   */
  async survey(): Promise<Survey> {
    const startMs = Date.now();
    const survey = await this.#node.surveyCertificates();
    const { path, cluster } = this.#authority;
    if (survey.cluster !== cluster) {
      throw new CodedError('config_invalid', `${path} belongs to another cluster, ${cluster}`, {
        hint: "Specify the authority directory of this node's cluster with --authority DIR.",
      });
    }
    const [minMs, maxMs] = [startMs - clockDifferenceMsMax, Date.now() + clockDifferenceMsMax];
    const reports = votersReports(survey);
    const others = reports.filter(([, { wallMs }]) => wallMs < minMs || wallMs > maxMs);
    if (2 * others.length < reports.length) return survey;
    const names = others.map(([name]) => name).join(', ');
    throw new CodedError(
      'safety_check',
      `the clock of this machine differs from that of ${names}`,
      {
        hint: 'Synchronize the clocks. Certificates from a wrong clock would not be valid.',
      },
    );
  }

  /** Renews the certificates of each member, and brings its CA files up to date. */
  async renew(survey: Survey, options: RenewOptions, attempts = attemptsMax): Promise<Failures> {
    const failures = await this.forEach(survey, options.names, (name, report) =>
      this.#renewMember(survey, name, report, options),
    );
    // A concurrent renewal, such as the automatic one, makes a member's report out of date.
    const names = [...failures.keys()].filter(
      (name) => failures.get(name)?.code === 'unauthenticated',
    );
    if (names.length === 0 || attempts === 1) return failures;
    const again = await this.renew(await this.survey(), { ...options, names }, attempts - 1);
    return new Map([...[...failures].filter(([name]) => !names.includes(name)), ...again]);
  }

  async #renewMember(
    survey: Survey,
    name: string,
    report: Report,
    options: RenewOptions,
  ): Promise<void> {
    const expired = leafNames.filter((leaf) => hasExpired(report, leaf));
    if (!survey.hasQuorum && expired.length === 0 && !options.onlyDue) {
      throw new CodedError('no_leader', 'there is no quorum to confirm that it is a member');
    }
    const wanted = options.onlyDue ? dueCertificates(report, survey.lifetimeMs) : leafNames;
    // Without a quorum the member may have been removed, and few clocks confirm this one. Renew
    // only what keeps the cluster from starting.
    const leaves = survey.hasQuorum ? wanted : expired;
    let latest = await this.reissue(survey, name, report, leaves, options.hosts);
    // A node that was waiting to start accepts no CA yet.
    if (!survey.hasQuorum || expired.length > 0) return;
    for (const kind of this.#authority.kinds()) latest = await this.updateTrust(name, latest, kind);
  }

  /** Runs `step` for one member at a time. A failure does not stop the others. */
  async forEach(
    survey: Survey,
    names: readonly string[] | undefined,
    step: (name: string, report: Report) => Promise<unknown>,
  ): Promise<Failures> {
    const failures = new Map<string, CodedError>();
    for (const name of names ?? namesIn(survey.reports)) {
      const report = new Map(survey.reports).get(name);
      const reason = new Map(survey.missing).get(name) ?? 'it is not a member';
      try {
        if (report === undefined) throw new CodedError('unreachable', reason);
        await step(name, report);
      } catch (error) {
        failures.set(name, toCodedError(error));
      }
    }
    return failures;
  }

  /** Installs new certificates, except in place of another PKI's. Returns the next report. */
  async reissue(
    survey: Survey,
    name: string,
    report: Report,
    leaves: readonly LeafName[],
    hosts?: readonly string[],
  ): Promise<Report> {
    const kinds = this.#authority.kinds();
    const own = leaves.filter(
      (leaf) => report.certificates[leaf] !== '' && kinds.includes(authorityOfLeaf[leaf]),
    );
    if (own.length === 0) return report;
    if (own.includes('peer')) this.#requireTrusted(survey);
    const certificates = own.map(
      (leaf) => [leaf, this.#issue(survey, name, report, leaf, hosts)] as const,
    );
    const next = await this.#order(name, report, {
      certificates: Object.fromEntries(certificates),
    });
    for (const [leaf, pem] of certificates) {
      const until = parseCertificate(pem).validToDate.toISOString();
      this.#progress(`${name}: new ${leaf} certificate, valid until ${until}`);
    }
    return next;
  }

  /**
   * Makes a member trust the current generations of a CA and no retired one. With `only`, it also
   * drops the CAs that this directory does not know, whose keys were lost.
   */
  async updateTrust(
    name: string,
    report: Report,
    kind: AuthorityKind,
    only = false,
  ): Promise<Report> {
    const current = report.trust[kind];
    const state = this.#authority.state(kind);
    const known = this.#authority.generations(kind, state).map(({ certificate }) => certificate);
    const unknown = certificateBlocksIn(current).filter((ca) => !known.includes(`${ca}\n`));
    const kept = only ? [] : unknown.map((ca) => `${ca}\n`);
    const bundle = this.#authority.trust(kind, state) + kept.join('');
    if (current === '' || current === bundle) return report;
    const next = await this.#order(name, report, { trust: { kind, bundle } });
    this.#progress(
      `${name}: trusts ${kind} CA ${state.trusted.map((one) => `g${one}`).join(' and ')}`,
    );
    return next;
  }

  /** A certificate from a CA that some voter does not trust would cut the two off. */
  #requireTrusted(survey: Survey): void {
    const issuer = this.#authority.certificate('peer');
    const [name] =
      votersReports(survey).find(([, { trust }]) => !trust.peer.includes(issuer)) ?? [];
    if (name === undefined) return;
    throw new CodedError(
      'safety_check',
      `${name} does not trust the peer CA in ${this.#authority.path}`,
      {
        hint: `Use the latest copy of that directory. If the CA is new, run "stockade trust-ca" on ${name}.`,
      },
    );
  }

  #issue(
    survey: Survey,
    name: string,
    report: Report,
    leaf: LeafName,
    namedHosts: readonly string[] | undefined,
  ): string {
    const current = parseCertificate(report.certificates[leaf]);
    const records = this.#authority.issued.read();
    const peerRecord = records.findLast(({ holder }) => holder === `node:${name}`);
    if (this.#authority.revoked.read().some(({ serial }) => serial === peerRecord?.serial)) {
      throw new CodedError('permission_denied', 'its certificate is revoked');
    }
    const keyPin = new Map(survey.keyPins).get(name);
    const member = { name, keyPin, certificates: report.certificates };
    const hosts = namedHosts ?? provenHosts(this.#authority, member, leaf);
    if (hosts === undefined) {
      const claimed = altNamesOf(current)
        .hosts.join()
        .replace(/[^\w.:,-]/g, '');
      throw new CodedError('config_invalid', `the CA has no record of its ${leaf} certificate`, {
        hint: `If these are its hosts, run: stockade renew ${name} --hosts ${claimed}`,
      });
    }
    const publicKey = createPublicKey(report.nextKeys[leaf]);
    if (!isP256(publicKey)) throw new CodedError('certificate_invalid', 'its key is not P-256');
    const node = nodeNameFrom(name);
    const options = {
      hosts,
      days: survey.lifetimeMs / dayMs,
      // Without a quorum, keep the start of validity: if this clock is ahead, no harm is done.
      notBeforeMs: survey.hasQuorum ? undefined : current.validFromDate.getTime(),
    };
    return leaf === 'peer'
      ? this.#authority.issue({ kind: 'node', name: node }, publicKey, options)
      : this.#authority.issue({ kind: 'https', name: hosts[0] ?? '' }, publicKey, {
          ...options,
          node,
        });
  }

  /** Signs a change with the newest CA that the member trusts, and sends it. */
  #order(name: string, report: Report, change: Change): Promise<Report> {
    const kinds = change.trust === undefined ? this.#authority.kinds() : [change.trust.kind];
    const signer = kinds
      .flatMap((kind) => this.#authority.generations(kind))
      .find(({ kind, certificate }) => report.trust[kind].includes(certificate));
    if (signer === undefined) {
      throw new CodedError('safety_check', `it trusts no CA in ${this.#authority.path}`, {
        hint: `Use the latest copy of that directory. If the CA is new, run "stockade trust-ca" on ${name}.`,
      });
    }
    const key = this.#authority.key(signer.kind, signer.generation);
    const signature = sign('sha256', orderBytes(name, report.nextKeys, change), key);
    const order = { change, signature: signature.toString('base64') };
    return this.#node.orderCertificates({ name, order });
  }
}

const hasExpired = ({ certificates, wallMs }: Report, leaf: LeafName): boolean =>
  certificates[leaf] !== '' && parseCertificate(certificates[leaf]).validToDate.getTime() < wallMs;

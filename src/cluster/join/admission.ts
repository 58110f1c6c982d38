// Admits joining nodes. It verifies the token, has the certificates signed, and then commits the
// new member, so a crash leaves either no change or a complete member. The signer is a CLI process
// on the admin socket: the node never sees a CA key.

import { X509Certificate } from 'node:crypto';
import { CodedError } from '#base/errors.ts';
import {
  type ClusterId,
  isNodeName,
  type NodeName,
  nodeNameFrom,
  storeIdFrom,
} from '#base/identity/names.ts';
import type { Channel } from '#base/ipc/channel.ts';
import { sqliteVersionsFrom } from '#base/sqlite-versions.ts';
import type { Logger } from '#base/telemetry/logger.ts';
import type { ThrottledLog } from '#base/telemetry/throttled-log.ts';
import { probeBytes, tokenTtlMsMax, tokenTtlMsMin } from '#cluster/limits.ts';
import type { Members } from '#cluster/membership/members.ts';
import type { MembershipChanges } from '#cluster/membership/membership-changes.ts';
import { areValidAddresses, withMember } from '#cluster/membership/membership-records.ts';
import { formatAddress, type NodeConfig } from '#config/config.ts';
import type {
  AdminGrant,
  AdminGrantResult,
  AdminOfflineJoin,
  AdminOfflineJoinResult,
  SignedCertificates,
  Signer,
} from '#protocol/admin-rpc.ts';
import { encodeClusterRecord } from '#protocol/cluster-record-codec.ts';
import type { GrantRecord, MemberRecord } from '#protocol/member.ts';
import type { NodePort } from '#replication/transport/node-port.ts';
import { certificateIdentityOf, keyPinOf, purpose } from '#security/tls/certificate.ts';
import { certificateBlocksIn } from '#security/tls/pem.ts';
import type { PeerMaterial } from '#security/tls/tls-options.ts';
import { verifyGrantSignature } from './grant-key.ts';
import { type JoinAttempt, openJoinListener } from './join-listener.ts';
import { type JoinResponse, joinProofDigest } from './join-messages.ts';
import type { JoinSettings } from './join-settings.ts';
import { requireReachable } from './reachability-check.ts';

/** How often to check whether the join listener can be closed. */
const listenerCheckIntervalMs = 1000;

export interface AdmissionContext {
  readonly cluster: ClusterId;
  readonly config: Pick<NodeConfig, 'join' | 'peer'>;
  readonly material: () => PeerMaterial;
  readonly members: Members;
  readonly membership: MembershipChanges;
  /** Returns the current text of the auth file. */
  readonly authFile: () => string;
  /** Returns the settings for a new voter. */
  readonly settings: () => Promise<JoinSettings>;
  /** Returns the version of SQLite that the cluster runs. */
  readonly sqlite: () => string;
  readonly log: Logger;
  readonly refusals: ThrottledLog;
  readonly wallMs: () => number;
}

export class Admission {
  readonly #context: AdmissionContext;
  /** The most recently registered signer for each node name. */
  readonly #signers = new Map<string, Channel>();
  /** A promise, so that concurrent callers share one listener. */
  #listener: Promise<NodePort> | undefined;
  /** Uncommitted grant requests, which keep the listener open. */
  #pendingGrants = 0;
  readonly #listenerCheckTimer: NodeJS.Timeout;

  constructor(context: AdmissionContext) {
    this.#context = context;
    this.#listenerCheckTimer = setInterval(
      () => this.#closeListenerIfUnused(),
      listenerCheckIntervalMs,
    );
    this.#listenerCheckTimer.unref();
  }

  /**
   * Commits grants and registers their signer.
   * @throws CodedError `address_in_use`, or as MembershipChanges.request
   */
  async grant(
    signer: Channel,
    requests: readonly AdminGrant[],
    ttlMs: number,
  ): Promise<AdminGrantResult> {
    const { membership, wallMs, log } = this.#context;
    if (!(ttlMs >= tokenTtlMsMin && ttlMs <= tokenTtlMsMax)) {
      throw new CodedError('usage', 'the token lifetime must be between one second and one hour');
    }
    for (const { name } of requests) nodeNameFrom(name);
    // Tokens store whole seconds.
    const expiresMs = Math.floor((wallMs() + ttlMs) / 1000) * 1000;
    const grants = requests.map(
      (grant): GrantRecord => ({ ...grant, expiresMs, usedMs: 0, usedFrom: '' }),
    );
    this.#pendingGrants += 1;
    const listener = await this.#open()
      .then(async (openListener) => {
        await membership.request({ type: 'grant', grants });
        return openListener;
      })
      .finally(() => {
        this.#pendingGrants -= 1;
      });
    this.#registerSigner(
      signer,
      requests.map(({ name }) => name),
    );
    for (const { name } of requests) {
      log.info(
        { audit: 'grant', name, expires: new Date(expiresMs).toISOString() },
        'created a join token',
      );
    }
    return { expiresMs, address: this.#advertisedAddress(listener.port) };
  }

  /**
   * Admits a node from an offline request. The operator's command replaces the token, and the
   * signed certificate replaces the handshake's proof of the key.
   * @throws CodedError `bad_request`, `certificate_invalid`, or as MembershipChanges.request
   */
  async admitOffline(request: AdminOfflineJoin): Promise<AdminOfflineJoinResult> {
    const { cluster, membership, log, authFile, material } = this.#context;
    const { peerCertificate, readReplica } = request;
    const keyPin = keyPinOf(parseCertificate(peerCertificate));
    const joiningNode = joiningNodeOf(request, keyPin);
    verifyCertificate(peerCertificate, {
      cluster,
      name: nodeNameFrom(joiningNode.name),
      keyPin,
      ca: material().ca,
    });
    const users = authFile();
    await membership.request({ type: 'admit-offline', member: joiningNode, readReplica });
    log.info({ audit: 'joined', name: joiningNode.name, from: 'a file', keyPin }, 'a node joined');
    const record = await this.#recordFor(joiningNode.name);
    return { authFile: users, clusterRecord: record.toString('base64') };
  }

  /**
   * Admits the key and store ID that the operator names. The peer port checks the certificate.
   * @throws CodedError `bad_request`, or as MembershipChanges.request
   */
  async admitNode(member: MemberRecord, readReplica: boolean): Promise<void> {
    const { membership, log } = this.#context;
    const { name, keyPin } = member;
    await membership.request({
      type: 'admit-offline',
      member: joiningNodeOf(member, keyPin),
      readReplica,
    });
    log.info({ audit: 'joined', name, from: 'the operator', keyPin }, 'a node joined');
  }

  /** Registers a signer again after this node has restarted. */
  async signFor(signer: Channel, names: readonly string[]): Promise<void> {
    await this.#open();
    this.#registerSigner(signer, names);
  }

  /** Deregisters a signer whose connection has closed. */
  removeSigner(signer: Channel): void {
    for (const [name, channel] of this.#signers) if (channel === signer) this.#signers.delete(name);
    this.#closeListenerIfUnused();
  }

  close(): void {
    clearInterval(this.#listenerCheckTimer);
    this.#signers.clear();
    this.#closeListenerIfUnused();
  }

  #registerSigner(signer: Channel, names: readonly string[]): void {
    // The signer may have disconnected while its grants were being committed.
    if (signer.closed) return;
    for (const name of names) this.#signers.set(name, signer);
  }

  async #open(): Promise<NodePort> {
    const { config, material, members, refusals } = this.#context;
    this.#listener ??= openJoinListener({
      host: config.join.listen.host,
      port: config.join.listen.port,
      material,
      admit: (attempt) => this.#admit(attempt),
      grantKeys: () =>
        members.latest.record.grants
          .filter(({ name }) => this.#signers.has(name))
          .map(({ publicKey }) => publicKey),
      onRefused: (from, reason) =>
        refusals.warn(
          'join',
          { audit: 'join-refused', from, reason },
          'a connection to the join port was refused',
        ),
    });
    try {
      return await this.#listener;
    } catch (error) {
      this.#listener = undefined;
      throw error;
    }
  }

  #advertisedAddress(port: number): string {
    const { join, peer } = this.#context.config;
    return formatAddress(join.advertise ?? { host: peer.advertise.host, port });
  }

  /** The listener stays open only while an unexpired grant has a signer. */
  #closeListenerIfUnused(): void {
    if (this.#listener === undefined || this.#pendingGrants > 0) return;
    const nowMs = this.#context.wallMs();
    const { grants } = this.#context.members.latest.record;
    const isNeeded = [...this.#signers.keys()].some((name) =>
      grants.some((grant) => grant.name === name && grant.expiresMs >= nowMs),
    );
    if (isNeeded) return;
    // A failure to open was already reported to the caller of #open.
    this.#listener.then(
      (listener) => void listener.close(),
      () => undefined,
    );
    this.#listener = undefined;
  }

  async #admit(attempt: JoinAttempt): Promise<JoinResponse> {
    const { members, membership, wallMs, log, authFile } = this.#context;
    const { request, keyPin, from } = attempt;
    // Errors are logged, so none may quote the request before the token is proved.
    const publicKey = this.#verifyTokenProof(attempt);
    if (request.probe.length !== probeBytes) throw malformedRequest();
    const joiningNode = joiningNodeOf(request, keyPin);
    requireSqlite(this.#context.sqlite(), sqliteVersionsFrom(request.sqliteVersions));
    // Fail early, before signing. The check is repeated when the change is proposed.
    withMember(members.latest.record, publicKey, joiningNode, { nowMs: wallMs(), from });
    // Reading can fail, so do it before committing.
    const users = authFile();
    await requireReachable(joiningNode.name, joiningNode.peerAddress, request.probe);
    const certificates = await this.#sign(attempt, joiningNode);
    await membership.request({ type: 'admit', publicKey, member: joiningNode, from });
    log.info({ audit: 'joined', name: joiningNode.name, from, keyPin }, 'a node joined');
    return {
      ...certificates,
      authFile: users,
      clusterRecord: await this.#recordFor(joiningNode.name),
    };
  }

  /**
   * The cluster record for a new member, which trusts every voter in it. Only this node knows which
   * certificates they present, so it applies the deny list. A read replica gets no settings.
   */
  async #recordFor(name: string): Promise<Buffer> {
    const { members, settings } = this.#context;
    const isVoter = members.record(name)?.readReplica !== true;
    const joinSettings = isVoter ? JSON.stringify(await settings()) : '';
    const trusted = members.committed.members.filter((member) => !members.isDenied(member));
    const changed = { members: trusted, denied: [], users: '', joinSettings };
    return encodeClusterRecord({ ...members.committed, ...changed });
  }

  /** Returns the public key of the grant that signed the request for this connection. */
  #verifyTokenProof({ request, keyPin, binding }: JoinAttempt): string {
    if (request.cluster !== this.#context.cluster) {
      throw new CodedError('permission_denied', 'the token belongs to another cluster', {
        hint: 'Use the token of this cluster.',
      });
    }
    const proof = joinProofDigest(request, keyPin, binding);
    const { grants } = this.#context.members.latest.record;
    const grant = grants.find(({ publicKey }) =>
      verifyGrantSignature(publicKey, proof, request.signature),
    );
    if (grant !== undefined) return grant.publicKey;
    throw new CodedError(
      'permission_denied',
      'the request is not signed with a token of this cluster',
      {
        hint: 'Create a new token on the machine with the CA key: stockade admit NAME',
      },
    );
  }

  async #sign(
    { request, keyPin, from }: JoinAttempt,
    { name, peerAddress, apiUrl }: MemberRecord,
  ): Promise<SignedCertificates> {
    const signer = this.#signers.get(name);
    const { peerRequest, httpsRequest } = request;
    const signed = await signer
      ?.remote<Signer>()
      .sign({ name, peerRequest, httpsRequest, keyPin, peerAddress, apiUrl, from })
      .catch((error: unknown) => {
        if (!(error instanceof CodedError)) return undefined;
        throw new CodedError('permission_denied', error.message, error.details);
      });
    if (signed === undefined) {
      throw new CodedError('not_ready', `the signer for ${name} has disconnected`, {
        hint: `Run this again on the machine with the CA key: stockade admit ${name}`,
      });
    }
    verifyCertificate(signed.peerCertificate, {
      cluster: this.#context.cluster,
      name: nodeNameFrom(name),
      keyPin,
      ca: this.#context.material().ca,
    });
    return signed;
  }
}

const requireSqlite = (version: string, available: readonly string[]): void => {
  if (available.includes(version)) return;
  throw new CodedError(
    'format_too_new',
    `the cluster runs SQLite ${version}, which the joining node lacks`,
    {
      hint: 'Install the release of Stockade that the members run.',
    },
  );
};

const malformedRequest = (): CodedError =>
  new CodedError('bad_request', 'the request of the joining node is malformed');

/**
 * Builds the member record for a request.
 * @throws CodedError `bad_request` if a field is malformed
 */
const joiningNodeOf = (
  { name, storeId, peerAddress, apiUrl }: Omit<MemberRecord, 'keyPin'>,
  keyPin: string,
): MemberRecord => {
  if (!isNodeName(name) || !areValidAddresses(peerAddress, apiUrl)) throw malformedRequest();
  return { name, storeId: storeIdFrom(storeId), keyPin, peerAddress, apiUrl };
};

/** @throws CodedError `certificate_invalid` */
const parseCertificate = (pem: string): X509Certificate => {
  try {
    return new X509Certificate(pem);
  } catch (cause) {
    throw new CodedError(
      'certificate_invalid',
      'the certificate of the joining node cannot be read',
      {
        cause,
        hint: 'Name the certificate that the CA signed for its peer port.',
      },
    );
  }
};

interface ExpectedCertificate {
  readonly cluster: ClusterId;
  readonly name: NodeName;
  readonly keyPin: string;
  /** The trusted CA certificates, as PEM. */
  readonly ca: string;
}

/**
 * Detects a wrong CA, name or key before the member is committed.
 * @throws CodedError `certificate_invalid` if members would reject the certificate
 */
const verifyCertificate = (pem: string, expected: ExpectedCertificate): void => {
  const certificate = new X509Certificate(pem);
  const identity = certificateIdentityOf(certificate, [purpose.serverAuth, purpose.clientAuth]);
  const isFromTrustedCa = certificateBlocksIn(expected.ca)
    .map((block) => new X509Certificate(block))
    .some((ca) => certificate.checkIssued(ca) && certificate.verify(ca.publicKey));
  const isValid =
    isFromTrustedCa &&
    identity.kind === 'node' &&
    identity.cluster === expected.cluster &&
    identity.name === expected.name &&
    keyPinOf(certificate) === expected.keyPin;
  if (isValid) return;
  throw new CodedError(
    'certificate_invalid',
    `the certificate signed for ${expected.name} is not valid in this cluster`,
    { hint: 'Check that `stockade admit` uses the authority directory of this cluster.' },
  );
};

// Connects the process that holds the CA keys to the members. Only a voter relays, and only to
// members that are not denied, so denied and removed nodes are never offered a certificate.

import type { ConfiguredFiles } from '#base/configured-files/file-group.ts';
import { CodedError, messageOf } from '#base/errors.ts';
import { isNameDenied } from '#cluster/membership/denied-members.ts';
import type { Members } from '#cluster/membership/members.ts';
import { type PeerCalls, peerCalls } from '#cluster/peers/peer-calls.ts';
import type { Peers } from '#cluster/peers/peers.ts';
import type { ExpectedNode } from '#security/tls/material.ts';
import type { PeerMaterial } from '#security/tls/tls-options.ts';
import { callsToExpired } from './expired-node.ts';
import type { OwnCertificates } from './own-certificates.ts';
import {
  dueCertificates,
  type Order,
  type RenewalService,
  type Report,
  type Survey,
} from './renewal-messages.ts';

const callTimeoutMs = 30_000;
/** For a survey that a person waits for. */
const connectedTimeoutMs = 5000;

export interface RenewalRelayOptions {
  readonly self: ExpectedNode;
  readonly lifetimeMs: number;
  readonly own: OwnCertificates;
  /** The files that `own` reads. */
  readonly files: Pick<ConfiguredFiles, 'refresh'>;
  readonly members: Members;
  readonly peers: Pick<Peers, 'calls' | 'transport'>;
  readonly material: () => PeerMaterial;
  /** Resolves to whether this node has every entry that was committed before the call. */
  readonly catchUp: () => Promise<boolean>;
  /** Puts changed certificate files into use. */
  readonly reload: () => Promise<void>;
  readonly runAudited: <Value>(action: string, work: () => Promise<Value>) => Promise<Value>;
}

export class RenewalRelay implements RenewalService {
  readonly #options: RenewalRelayOptions;
  readonly #expiredCalls: PeerCalls;

  constructor(options: RenewalRelayOptions) {
    this.#options = options;
    this.#expiredCalls = callsToExpired(options.members, options.material);
    options.peers.calls.serve(peerCalls.certificates, ({ order }) => this.#respond(order));
  }

  /** @throws CodedError `not_ready` if this node is not a voter */
  async surveyCertificates(scope?: 'connected'): Promise<Survey> {
    const { self, lifetimeMs, members, catchUp } = this.#options;
    const record = members.record(self.name);
    if (record === undefined || record.readReplica === true) {
      throw new CodedError(
        'not_ready',
        `${self.name} is not a voter and cannot renew certificates`,
        {
          hint: 'Run the command on a voter.',
        },
      );
    }
    const hasQuorum = scope !== 'connected' && (await catchUp());
    const reports = new Map<string, Report>();
    const missing = new Map<string, string>();
    await Promise.all(
      members.all.map(async ({ name }) => {
        try {
          const report = await this.#call(name, undefined, scope);
          // Throws for a malformed certificate, which must not keep the others from being renewed.
          dueCertificates(report, lifetimeMs);
          reports.set(name, report);
        } catch (error) {
          missing.set(name, messageOf(error));
        }
      }),
    );
    return {
      cluster: self.cluster,
      lifetimeMs,
      hasQuorum,
      reports: [...reports],
      missing: [...missing],
      keyPins: members.all.map(({ name, keyPin }) => [name, keyPin]),
      replicas: members.all.filter(({ readReplica }) => readReplica).map(({ name }) => name),
    };
  }

  orderCertificates({ name, order }: { name: string; order: Order }): Promise<Report> {
    const { trust } = order.change;
    const action = trust === undefined ? `renew ${name}` : `change the ${trust.kind} CA of ${name}`;
    return this.#options.runAudited(action, () => this.#call(name, order));
  }

  async #call(name: string, order: Order | undefined, scope?: 'connected'): Promise<Report> {
    const { self, members, peers } = this.#options;
    if (members.record(name) === undefined) throw new CodedError('not_found', 'it is not a member');
    if (isNameDenied(members.committed.denied, name)) {
      throw new CodedError('permission_denied', 'it is denied');
    }
    if (name === self.name) return this.#respond(order);
    if (scope === 'connected')
      return peers.calls.call(name, peerCalls.certificates, {}, connectedTimeoutMs);
    const calls = peers.transport.isUp(name) ? peers.calls : this.#expiredCalls;
    const request = order === undefined ? {} : { order };
    return calls.call(name, peerCalls.certificates, request, callTimeoutMs);
  }

  async #respond(order: Order | undefined): Promise<Report> {
    const { own, files, members, peers, reload } = this.#options;
    await files.refresh();
    if (order !== undefined) {
      await own.install(order);
      await reload();
    }
    // A read replica could keep an old connection open, and so hold up a rotation on every voter.
    const voters = members.all.filter(({ readReplica }) => readReplica !== true);
    const linked = voters.flatMap(({ name }) => peers.transport.certificatesOf(name));
    return own.report(linked.map(({ issuer }) => issuer));
  }
}

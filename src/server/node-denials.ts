// Enforces the committed deny list on this node's clients, and finds out which members enforce it
// (docs/guides/certificates.md). The transport applies the same list to peers.

import { hash } from 'node:crypto';
import { pollUntil } from '#base/io/timers.ts';
import type { Logger } from '#base/telemetry/logger.ts';
import { peerCalls } from '#cluster/peers/peer-calls.ts';
import type { DenialsInForce } from '#protocol/admin-rpc.ts';
import { type DeniedRecord, isUserDenial, userDenialName } from '#protocol/member.ts';
import { canonicalSerial, firstValidMsOf } from '#security/tls/deny-list.ts';
import type { ApiServers } from '#server/api/api-servers.ts';
import type { RaftNode } from './raft-node.ts';

const callTimeoutMs = 2000;
/** How long a command waits for connected members, and for this node's clock to pass a cutoff. */
const confirmTimeoutMs = 5000;

export interface NodeDenialsOptions {
  readonly node: Pick<RaftNode, 'identity' | 'effects' | 'members' | 'peers' | 'transactions'>;
  readonly apiServers: Pick<ApiServers, 'setDenied'>;
  readonly log: Logger;
}

const keyOf = ({ name, serial, issuer, deniedMs }: DeniedRecord): string =>
  `${name} ${serial} ${issuer} ${deniedMs}`;

const digestOf = (denied: readonly DeniedRecord[]): string =>
  hash('sha256', denied.map(keyOf).join('\n'));

/** @param credential see `credentialIdOf`. Only a serial number is in upper case. */
const mayCover = ({ name, serial }: DeniedRecord, user: string, credential: string): boolean =>
  /^[0-9A-F]+$/.test(credential) &&
  (name === userDenialName(user) || serial === canonicalSerial(credential));

export class NodeDenials {
  readonly #options: NodeDenialsOptions;
  #denied: readonly DeniedRecord[];
  /** The digest of the list that the API servers have acknowledged. */
  #digest = '';

  /** Create it before the API servers learn that the node is ready. */
  constructor(options: NodeDenialsOptions) {
    const { members, peers } = options.node;
    this.#options = options;
    this.#denied = members.committed.denied;
    peers.calls.serve(peerCalls.deniedDigest, () => this.#digest);
    members.on('commit', ({ denied }) => this.#apply(denied));
    void this.#send(this.#denied);
  }

  /**
   * Waits until the connected members enforce the committed list, and until a certificate that this
   * machine issues is later than each cutoff. Gives up on either after a few seconds.
   */
  async confirm(): Promise<DenialsInForce> {
    const { identity, members, peers, effects } = this.#options.node;
    const names = members.all.map(({ name }) => name);
    const digestAt = async (name: string): Promise<string | undefined> =>
      name === identity.name
        ? this.#digest
        : peers.calls.tryCall(name, peerCalls.deniedDigest, null, callTimeoutMs);
    let unconfirmed = names;
    const isEnforced = async (): Promise<boolean> => {
      const expected = digestOf(this.#denied);
      const digests = await Promise.all(names.map(digestAt));
      unconfirmed = names.filter((_name, index) => digests[index] !== expected);
      return digests.every((digest) => (digest ?? expected) === expected);
    };
    const isAboutToPass = (denial: DeniedRecord): boolean => {
      const leftMs = firstValidMsOf(denial) - effects.clock.wallMs();
      return isUserDenial(denial) && leftMs > 0 && leftMs < confirmTimeoutMs;
    };
    await pollUntil(isEnforced, confirmTimeoutMs, effects.clock);
    await pollUntil(() => !this.#denied.some(isAboutToPass), confirmTimeoutMs, effects.clock);
    return { denied: this.#denied, unconfirmed };
  }

  #apply(denied: readonly DeniedRecord[]): void {
    const { node, log } = this.#options;
    const before = this.#denied;
    this.#denied = denied;
    if (digestOf(denied) === digestOf(before)) return;
    const subjects = new Set(denied.map(({ name, serial }) => name || serial));
    const gone = before
      .map(({ name, serial }) => name || serial)
      .filter((one) => !subjects.has(one));
    log.info({ audit: 'deny-list', denied: denied.length, gone }, 'the deny list changed');
    void this.#send(denied);
    const known = new Set(before.map(keyOf));
    const added = denied.filter((denial) => !known.has(keyOf(denial)));
    node.transactions.rollBackIf((user, credential) =>
      added.some((denial) => mayCover(denial, user, credential)),
    );
  }

  async #send(denied: readonly DeniedRecord[]): Promise<void> {
    await this.#options.apiServers.setDenied(denied);
    const digest = digestOf(denied);
    if (digest === digestOf(this.#denied)) this.#digest = digest;
  }
}

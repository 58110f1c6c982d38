// Forms a new cluster with the discovered nodes, or detects that it already exists. Until then the
// peer port serves only introductions. initial-configuration.ts decides; this module does
// the network and disk I/O.

import { CodedError } from '#base/errors.ts';
import { nodeNameFrom, storeIdFrom } from '#base/identity/names.ts';
import type { NodeEffects } from '#base/io/effects.ts';
import type { Logger } from '#base/telemetry/logger.ts';
import { ThrottledLog } from '#base/telemetry/throttled-log.ts';
import type { Discovery } from '#cluster/discovery/discovery.ts';
import type { NodeConfig } from '#config/config.ts';
import {
  bootstrapFileName,
  type DirectoryIdentity,
  seedsFileName,
} from '#config/data-directory/identity-file.ts';
import { writeMemberList } from '#config/data-directory/node-files.ts';
import type { MemberRecord } from '#protocol/member.ts';
import type { NodePort } from '#replication/transport/node-port.ts';
import { openPeerListener } from '#replication/transport/peer-listener.ts';
import type { PeerMaterial } from '#security/tls/tls-options.ts';
import { readCommitment, removeCommitment, writeCommitment } from './commitment-file.ts';
import {
  type Commitment,
  decide,
  initialMemberOf,
  isReleased,
  otherNodesOf,
  reportObstacle,
  type View,
} from './initial-configuration.ts';
import { type InitialMember, type Introduction, ownInitialMember } from './introduction.ts';
import {
  type Contact,
  contactAll,
  type Exchange,
  exchangeOverTls,
  type LocatedContact,
  respondToIntroduction,
} from './introduction-exchange.ts';

const roundIntervalMs = 500;
/** How often an unchanged reason for waiting is logged. */
const logRepeatMs = 30_000;
/** No commitment is made from a view older than this. */
const viewAgeMsMax = 10_000;

export interface BootstrapOptions {
  readonly config: NodeConfig;
  readonly effects: NodeEffects;
  readonly log: Logger;
  readonly identity: DirectoryIdentity;
  readonly material: () => PeerMaterial;
  readonly discovery: Discovery;
  /** Whether this node would create the cluster from a backup. */
  readonly startsFromBackup: boolean;
  /** Why this node must not create the cluster. Asked only once all nodes have agreed on it. */
  readonly findObjection?: () => Promise<string | undefined>;
  /** Called after each round that formed no cluster. */
  readonly onWaiting: (reason: string) => void;
}

/**
 * Waits until this node belongs to a cluster. Returns the initial members, already persisted, if
 * this node created the cluster, and undefined if another node did.
 * @throws CodedError `config_invalid` if waiting cannot resolve the problem
 */
export const formCluster = async (
  options: BootstrapOptions,
): Promise<readonly MemberRecord[] | undefined> => {
  const { config, identity, material, effects, log } = options;
  const exchange = exchangeOverTls({ cluster: identity.cluster, material });
  const bootstrap = new Bootstrap(options, exchange);
  const throttledLog = new ThrottledLog(log, () => effects.clock.monotonicMs());
  const listener: NodePort = await openPeerListener({
    ...config.peer.listen,
    cluster: identity.cluster,
    material,
    onAuthenticated: (socket) => {
      socket.on('error', () => undefined);
      socket.destroy();
    },
    onIntroduction: (socket, authenticated) => {
      respondToIntroduction(socket, authenticated, (contact) => bootstrap.respond(contact));
    },
    onRefused: (address, reason, cause) => {
      throttledLog.warn(cause, { address, reason }, 'a connection to the peer port was refused');
    },
    storeId: identity.store,
  });
  try {
    return await bootstrap.run();
  } finally {
    bootstrap.stop();
    await listener.close();
  }
};

/** {@link formCluster} without the peer port, which the simulator replaces. */
export class Bootstrap {
  readonly #options: BootstrapOptions;
  readonly #exchange: Exchange;
  readonly #self: InitialMember;
  readonly #runId: string;
  #commitment: Commitment | undefined;
  #view: View;
  #viewMs = Number.NEGATIVE_INFINITY;
  /** Digest of the initial configuration that this node is proposing, or empty. */
  #proposal = '';
  /** See `findObjection`. The other nodes are told, so that each says what it waits for. */
  #objection: string | undefined;
  #stopped = false;
  #lastReason = '';
  #lastLoggedMs = Number.NEGATIVE_INFINITY;

  constructor(options: BootstrapOptions, exchange: Exchange) {
    const { config, identity, effects, material } = options;
    this.#options = options;
    this.#exchange = exchange;
    this.#self = ownInitialMember(config, identity, material());
    this.#runId = Buffer.from(effects.random.bytes(16)).toString('hex');
    this.#commitment = readCommitment(config.node.data, effects.files);
    this.#view = this.#createView([], ['discovery has not run yet'], this.#commitment);
  }

  /** Stops making commitments. */
  stop(): void {
    this.#stopped = true;
  }

  async run(): Promise<readonly MemberRecord[] | undefined> {
    const { config, effects, log } = this.#options;
    for (;;) {
      await this.#poll();
      const decision = decide(this.#view);
      const { findObjection } = this.#options;
      if (findObjection !== undefined)
        this.#objection = decision.kind === 'create' ? await findObjection() : undefined;
      switch (decision.kind) {
        case 'refuse':
          throw new CodedError('config_invalid', decision.reason, { hint: decision.hint });
        case 'follow':
          writeMemberList(config.node.data, seedsFileName, decision.seeds, effects);
          log.info({ by: decision.by }, 'the cluster exists, and this node is a member');
          return undefined;
        case 'create': {
          const reason =
            this.#objection ??
            (await this.#collectCommitments(decision.initialMembers, decision.digest));
          if (reason === undefined) return this.#create(decision.initialMembers);
          this.#logWaiting(reason, this.#objection !== undefined);
          break;
        }
        case 'agree':
          this.#logWaiting(
            `all nodes found; waiting for ${decision.creator.name} to create the cluster`,
          );
          break;
        case 'wait':
          this.#logWaiting(decision.reason, decision.needsOperator);
          break;
      }
      await new Promise((resolve) => setTimeout(resolve, roundIntervalMs));
    }
  }

  /** Responds to an introduction. A commitment is persisted before it is reported. */
  respond(contact: Contact): Introduction {
    if (contact.introduction.commitRequest !== '') this.#maybeCommit(contact);
    return this.#introduction('');
  }

  #maybeCommit({ name, keyPin, introduction }: Contact): void {
    const { effects, config, log } = this.#options;
    if (this.#stopped || this.#proposal !== '') return;
    if (effects.clock.monotonicMs() - this.#viewMs > viewAgeMsMax) return;
    const decision = decide(this.#view);
    if (decision.kind !== 'agree' || decision.digest !== introduction.commitRequest) return;
    const { creator } = decision;
    if (creator.name !== name || creator.keyPin !== keyPin) return;
    if (creator.storeId !== introduction.storeId) return;
    const commitment = {
      proposal: introduction.commitRequest,
      creator: name,
      creatorStoreId: introduction.storeId,
    };
    writeCommitment(config.node.data, commitment, effects);
    this.#commitment = commitment;
    log.info({ creator: name }, 'committed to an initial cluster configuration');
  }

  /** Exchanges introductions with every discovered address. */
  async #poll(): Promise<void> {
    const { discovery, effects, config } = this.#options;
    // Only responses requested after a commitment was made can release it.
    const commitment = this.#commitment;
    const { contacts, failures } = await contactAll(
      discovery,
      this.#introduction(''),
      this.#exchange,
    );
    if (
      commitment !== undefined &&
      commitment === this.#commitment &&
      isReleased(commitment, contacts)
    ) {
      removeCommitment(config.node.data, effects.files);
      this.#commitment = undefined;
    }
    this.#view = this.#createView(contacts, failures, this.#commitment);
    this.#viewMs = effects.clock.monotonicMs();
  }

  #createView(
    contacts: readonly LocatedContact[],
    failures: readonly string[],
    commitment: Commitment | undefined,
  ): View {
    const { config, startsFromBackup } = this.#options;
    return {
      self: this.#self,
      run: this.#runId,
      expect: config.cluster.bootstrapExpect,
      startsFromBackup,
      contacts,
      failures,
      commitment,
    };
  }

  #introduction(commitRequest: string): Introduction {
    const { storeId, peerAddress, apiUrl } = this.#self;
    return {
      storeId,
      peerAddress,
      apiUrl,
      run: this.#runId,
      stage: 'forming',
      expect: this.#view.expect,
      startsFromBackup: this.#view.startsFromBackup,
      seen: [this.#self, ...otherNodesOf(this.#view).map(initialMemberOf)],
      ...reportObstacle({ ...this.#view, commitment: this.#commitment }, this.#objection),
      commitment: this.#commitment?.proposal ?? '',
      proposal: this.#proposal,
      commitRequest,
      nonMemberReason: '',
    };
  }

  /** Collects commitments from the other initial members. Returns the reason if that fails. */
  async #collectCommitments(
    initialMembers: readonly InitialMember[],
    digest: string,
  ): Promise<string | undefined> {
    this.#proposal = digest;
    const failures = await Promise.all(
      initialMembers
        .filter(({ name }) => name !== this.#self.name)
        .map((initialMember) => this.#requestCommitment(initialMember, digest)),
    );
    const failure = failures.find((reason) => reason !== undefined);
    if (failure === undefined) return this.#claim(initialMembers, digest);
    this.#proposal = '';
    return failure;
  }

  async #requestCommitment(
    initialMember: InitialMember,
    digest: string,
  ): Promise<string | undefined> {
    const { name, keyPin, storeId } = initialMember;
    const address = this.#view.contacts.find((contact) => contact.name === name)?.resolvedAddress;
    if (address === undefined) return `${name} has no address`;
    const contact = await this.#exchange(address, this.#introduction(digest));
    if (typeof contact === 'string') return `${name} did not commit to the bootstrap: ${contact}`;
    const isSameNode =
      contact.name === name &&
      contact.keyPin === keyPin &&
      contact.introduction.storeId === storeId;
    if (isSameNode && contact.introduction.commitment === digest) return undefined;
    return `${name} has not committed to the bootstrap yet`;
  }

  /** Claims the bootstrap key in Consul or etcd, so that one prefix yields only one cluster. */
  async #claim(
    initialMembers: readonly InitialMember[],
    digest: string,
  ): Promise<string | undefined> {
    const names = initialMembers.map(({ name }) => name).join(', ');
    const ownClaim = `${digest} ${names}`;
    let storedClaim: string;
    try {
      storedClaim = await this.#options.discovery.claim(ownClaim);
    } catch (error) {
      this.#proposal = '';
      return `cannot write the bootstrap key: ${error instanceof Error ? error.message : 'unknown error'}`;
    }
    if (storedClaim === ownClaim) return undefined;
    throw new CodedError(
      'config_invalid',
      `a cluster was already bootstrapped with other members: ${storedClaim.replace(/^\S+ /, '').slice(0, 200)}`,
      {
        hint: 'Join that cluster with a token. If it no longer exists, delete the key `bootstrap` from the discovery store.',
      },
    );
  }

  #create(initialMembers: readonly InitialMember[]): readonly MemberRecord[] {
    const { config, effects, log } = this.#options;
    const members = initialMembers.map(
      ({ name, storeId, keyPin, peerAddress, apiUrl }): MemberRecord => ({
        name: nodeNameFrom(name),
        storeId: storeIdFrom(storeId),
        keyPin,
        peerAddress,
        apiUrl,
      }),
    );
    writeMemberList(config.node.data, bootstrapFileName, members, effects);
    log.info({ members: members.map(({ name }) => name) }, 'this node creates the cluster');
    return members;
  }

  #logWaiting(reason: string, needsOperator = false): void {
    this.#options.onWaiting(reason);
    const nowMs = this.#options.effects.clock.monotonicMs();
    if (reason === this.#lastReason && nowMs - this.#lastLoggedMs < logRepeatMs) return;
    this.#lastReason = reason;
    this.#lastLoggedMs = nowMs;
    this.#options.log[needsOperator ? 'error' : 'info']({ reason }, 'no cluster yet');
  }
}

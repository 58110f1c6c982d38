// Forms a new cluster with the discovered nodes, or detects that it already exists. Until then the
// node serves only introductions. initial-configuration.ts makes the decisions; this module does
// the network and disk I/O.
import type { Discovery } from '#cluster/discovery/discovery.ts';
import { writeBootstrap } from '#data-directory/node-files.ts';
import { CodedError } from '#errors.ts';
import { nodeNameFrom } from '#identity/node-name.ts';
import { storeIdFrom } from '#identity/store-id.ts';
import type { MemberRecord } from '#protocol/member.ts';
import type { NodeLoopOptions } from '#server/node-loop-options.ts';
import { ThrottledLog } from '#telemetry/throttled-log.ts';
import { openPeerListener, type PeerListener } from '#transport/peer-listener.ts';
import { forgetPledge, readPledge, writePledge } from './commitment-file.ts';
import {
  decide,
  initialMemberOf,
  isReleased,
  type MetAt,
  obstacleText,
  othersOf,
  type Pledge,
  type View,
} from './initial-configuration.ts';
import { type InitialMember, type Introduction, ownInitialMember } from './introduction.ts';
import { answerMeeting, type Met, meetAll, meetAt } from './introduction-exchange.ts';

const roundEveryMs = 500;
/** How often an unchanged reason for waiting is logged. */
const sayAgainMs = 30_000;
/** No commitment is made from a view older than this. */
const viewMsMax = 10_000;

export interface FormingOptions
  extends Pick<NodeLoopOptions, 'config' | 'effects' | 'log' | 'identity' | 'material'> {
  readonly discovery: Discovery;
}

/**
 * Waits until this node belongs to a cluster. Returns the initial members, already persisted, if
 * this node created the cluster, and undefined if another node did.
 * @throws CodedError `config_invalid` if waiting cannot resolve the problem
 */
export const formCluster = async (
  options: FormingOptions,
): Promise<readonly MemberRecord[] | undefined> => {
  const forming = new Forming(options);
  const { config, identity, material, effects, log } = options;
  const throttled = new ThrottledLog(log, () => effects.clock.monotonicMs());
  const listener: PeerListener = await openPeerListener({
    ...config.peer.listen,
    cluster: identity.cluster,
    material,
    onProved: (socket) => {
      socket.on('error', () => undefined);
      socket.destroy();
    },
    onMeeting: (socket, proved) => {
      answerMeeting(socket, proved, (met) => forming.answer(met));
    },
    onRefused: (address, reason, why) => {
      throttled.warn(why, { address, reason }, 'a connection to the peer port was refused');
    },
    storeId: identity.store,
  });
  try {
    return await forming.run();
  } finally {
    forming.end();
    await listener.close();
  }
};

class Forming {
  readonly #options: FormingOptions;
  readonly #self: InitialMember;
  readonly #run: string;
  #pledge: Pledge | undefined;
  #view: View;
  #viewMs = Number.NEGATIVE_INFINITY;
  /** Digest of the initial configuration that this node is proposing, or empty. */
  #founding = '';
  #ended = false;
  #said = '';
  #saidMs = Number.NEGATIVE_INFINITY;

  constructor(options: FormingOptions) {
    const { config, identity, effects, material } = options;
    this.#options = options;
    this.#self = ownInitialMember(config, identity, material());
    this.#run = Buffer.from(effects.random.bytes(16)).toString('hex');
    this.#pledge = readPledge(config.node.data, effects.files);
    this.#view = this.#viewOf([], ['discovery has not run yet'], this.#pledge);
  }

  /** Stops making commitments. */
  end(): void {
    this.#ended = true;
  }

  async run(): Promise<readonly MemberRecord[] | undefined> {
    const { log } = this.#options;
    for (;;) {
      await this.#look();
      const decision = decide(this.#view);
      switch (decision.kind) {
        case 'refuse':
          throw new CodedError('config_invalid', decision.why, { hint: decision.hint });
        case 'follow':
          log.info({ by: decision.by }, 'the cluster exists, and this node is a member');
          return undefined;
        case 'found': {
          const why = await this.#maybeFound(decision.initialMembers, decision.digest);
          if (why === undefined) return this.#create(decision.initialMembers);
          this.#say(why);
          break;
        }
        case 'agree':
          this.#say(`all nodes found; waiting for ${decision.creator.name} to create the cluster`);
          break;
        case 'wait':
          this.#say(decision.why);
          break;
      }
      await new Promise((resolve) => setTimeout(resolve, roundEveryMs));
    }
  }

  /** Responds to an introduction. A commitment is persisted before it is reported. */
  answer(met: Met): Introduction {
    if (met.says.ask !== '') this.#maybePromise(met);
    return this.#introduction('');
  }

  #maybePromise({ name, keyPin, says }: Met): void {
    const { effects, config, log } = this.#options;
    if (this.#ended || this.#founding !== '') return;
    if (effects.clock.monotonicMs() - this.#viewMs > viewMsMax) return;
    const decision = decide(this.#view);
    if (decision.kind !== 'agree' || decision.digest !== says.ask) return;
    const { creator } = decision;
    if (creator.name !== name || creator.keyPin !== keyPin) return;
    if (creator.storeId !== says.storeId) return;
    const pledge = { founding: says.ask, creator: name, creatorStoreId: says.storeId };
    writePledge(config.node.data, pledge, effects);
    this.#pledge = pledge;
    log.info({ creator: name }, 'committed to an initial cluster configuration');
  }

  /** Exchanges introductions with every discovered address. */
  async #look(): Promise<void> {
    const { discovery, effects, config, identity, material } = this.#options;
    // Only responses requested after a commitment was made can release it.
    const pledge = this.#pledge;
    const { met, unexplained } = await meetAll(discovery, this.#introduction(''), {
      cluster: identity.cluster,
      material,
    });
    if (pledge !== undefined && pledge === this.#pledge && isReleased(pledge, met)) {
      forgetPledge(config.node.data, effects.files);
      this.#pledge = undefined;
    }
    this.#view = this.#viewOf(met, unexplained, this.#pledge);
    this.#viewMs = effects.clock.monotonicMs();
  }

  #viewOf(met: readonly MetAt[], unexplained: readonly string[], pledge: Pledge | undefined): View {
    const { bootstrapExpect: expect } = this.#options.config.cluster;
    return { self: this.#self, run: this.#run, expect, met, unexplained, pledge };
  }

  #introduction(ask: string): Introduction {
    const { storeId, peerAddress, apiUrl } = this.#self;
    return {
      storeId, peerAddress, apiUrl, run: this.#run,
      stage: 'forming',
      expect: this.#view.expect,
      seen: [this.#self, ...othersOf(this.#view).map(initialMemberOf)],
      obstacle: obstacleText({ ...this.#view, pledge: this.#pledge }),
      pledge: this.#pledge?.founding ?? '',
      founding: this.#founding,
      ask,
      stranger: '',
    };
  }

  /** Collects commitments from the other initial members. Returns the reason if that fails. */
  async #maybeFound(
    initialMembers: readonly InitialMember[],
    digest: string,
  ): Promise<string | undefined> {
    this.#founding = digest;
    const promises = await Promise.all(
      initialMembers
        .filter(({ name }) => name !== this.#self.name)
        .map((initialMember) => this.#promiseOf(initialMember, digest)),
    );
    const missing = promises.find((why) => why !== undefined);
    if (missing === undefined) return this.#claim(initialMembers, digest);
    this.#founding = '';
    return missing;
  }

  async #promiseOf(initialMember: InitialMember, digest: string): Promise<string | undefined> {
    const { identity, material } = this.#options;
    const { name, keyPin, storeId } = initialMember;
    const address = this.#view.met.find((met) => met.name === name)?.at;
    if (address === undefined) return `${name} has no address`;
    const context = { cluster: identity.cluster, material };
    const met = await meetAt(address.host, address.port, this.#introduction(digest), context);
    if (typeof met === 'string') return `${name} did not commit to the bootstrap: ${met}`;
    const same = met.name === name && met.keyPin === keyPin && met.says.storeId === storeId;
    if (same && met.says.pledge === digest) return undefined;
    return `${name} has not committed to the bootstrap yet`;
  }

  /** Claims the bootstrap key in Consul or etcd, so that one prefix yields only one cluster. */
  async #claim(
    initialMembers: readonly InitialMember[],
    digest: string,
  ): Promise<string | undefined> {
    const names = initialMembers.map(({ name }) => name).join(', ');
    const wanted = `${digest} ${names}`;
    let stands: string;
    try {
      stands = await this.#options.discovery.claim(wanted);
    } catch (error) {
      this.#founding = '';
      return `cannot write the bootstrap key: ${error instanceof Error ? error.message : 'unknown error'}`;
    }
    if (stands === wanted) return undefined;
    throw new CodedError(
      'config_invalid',
      `a cluster was already bootstrapped with other members: ${stands.replace(/^\S+ /, '').slice(0, 200)}`,
      {
        hint: 'Join that cluster with a token. If it no longer exists, delete the key `bootstrap` from the discovery store.',
      },
    );
  }

  #create(initialMembers: readonly InitialMember[]): readonly MemberRecord[] {
    const { config, effects, log } = this.#options;
    const members = initialMembers.map(
      ({ name, storeId, keyPin, peerAddress, apiUrl }): MemberRecord => ({
        name: nodeNameFrom(name), storeId: storeIdFrom(storeId),
        keyPin, peerAddress, apiUrl,
      }),
    );
    writeBootstrap(config.node.data, members, effects);
    log.info({ members: members.map(({ name }) => name) }, 'this node creates the cluster');
    return members;
  }

  #say(why: string): void {
    const nowMs = this.#options.effects.clock.monotonicMs();
    if (why === this.#said && nowMs - this.#saidMs < sayAgainMs) return;
    this.#said = why;
    this.#saidMs = nowMs;
    this.#options.log.info({ why }, 'no cluster yet');
  }
}

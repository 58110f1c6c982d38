// The loop of one node: consensus, its peers, the way to the writer and what API servers ask,
// joined. Every event ends in `drain`, so that all that one turn brought leaves in one batch.

import type { AuditLog } from '#audit/audit-log.ts';
import { type HandOver, handOver, stepDown } from '#cluster/membership/step-down.ts';
import { ForwardedWrites } from '#cluster/peers/forwarded-writes.ts';
import { answerPeer, type PeerCallsContext, peerCalls } from '#cluster/peers/peer-calls.ts';
import { healthPollIntervalMs } from '#cluster/peers/peer-health.ts';
import { addressText } from '#config/config.ts';
import type { TakenSnapshot } from '#db/snapshot/receive-snapshot.ts';
import { indicatesCorruption } from '#db/sqlite/damage.ts';
import type { AppliedBatch } from '#db/writer/writer.ts';
import type { NodeName } from '#identity/node-name.ts';
import type { Channel } from '#ipc/channel.ts';
import type { BackendRefusal } from '#protocol/backend.ts';
import { decodeProposal } from '#protocol/proposal.ts';
import { refused } from '#protocol/write-request.ts';
import type { Entry } from '#raft/entry.ts';
import { logIndex } from '#raft/log-index.ts';
import type { Message } from '#raft/message.ts';
import { type NodeId, nodeId } from '#raft/node-id.ts';
import type { SoftState } from '#raft/ready.ts';
import type { ApiServers } from '#server/api/api-servers.ts';
import type { StepDownRequest, ViewPush } from '#server/api/node-rpc.ts';
import { serveApiServer, viewOf } from '#server/api/node-service.ts';
import { Permits } from '#server/api/permits.ts';
import { ProcessMetrics } from '#telemetry/process-metrics.ts';
import { linkFields } from '#transport/link-fields.ts';
import type {
  IncomingSnapshot,
  RefusedFor,
  SnapshotAnnouncement,
  TransportOptions,
} from '#transport/transport.ts';
import { version } from '#version.ts';
import { deposed, joinParts, type LoopParts, stopParts } from './loop-parts.ts';
import { nodeNumbersOf, PeerRefusals } from './metrics.ts';
import type { NodeLoopOptions, Opened } from './node-loop-options.ts';
import { statusOf } from './status.ts';

/**
 * API servers hear how the node stands, and links are judged again (certificates expire), this
 * often.
 */
const viewEveryMs = 20;
const sweepEveryMs = 60_000;

/** One node's loop. */
export class NodeLoop {
  /** Resolves when all that was committed before the start is applied and a leader is known. */
  readonly serving: Promise<void>;
  readonly #options: NodeLoopOptions;
  readonly #parts: LoopParts;
  readonly #startedMs: number;
  /** What the database must hold before this node calls itself ready. */
  readonly #readyIndex: number;
  readonly #timers: NodeJS.Timeout[] = [];
  #apiServers: ApiServers | undefined;
  #users: { readonly digest: string } | undefined;
  #forwarded: ForwardedWrites | undefined;
  #audit: Pick<AuditLog, 'state'> | undefined;
  readonly #self: NodeId;
  readonly #permits = new Permits();
  #schemaIndex = 0;
  #syncMicroseconds = 0;
  readonly #refusals = new PeerRefusals();
  readonly #processNumbers: ProcessMetrics;
  #ready = false;
  #stopping = false;
  #setPeersScheduled = false;
  #onServing: () => void = () => undefined;

  constructor(options: NodeLoopOptions, opened: Opened) {
    this.#options = options;
    this.#self = nodeId(options.identity.name);
    this.#startedMs = options.effects.clock.wallMs();
    const { files, clock } = options.effects;
    this.#processNumbers = new ProcessMetrics('node', files, () => clock.monotonicMs());
    this.#readyIndex = opened.consensus.raft.commitIndex;
    this.serving = new Promise((resolve) => {
      this.#onServing = resolve;
    });
    this.#parts = joinParts(options, opened, {
      schemaIndex: () => this.#schemaIndex,
      closed: (frees) => this.#closed(frees),
      applied: (batch, entries) => this.#applied(batch, entries),
      appended: (entries) => this.#appended(entries),
      restarted: (snapshot) => this.#restarted(snapshot),
      roleChanged: (state) => this.#roleChanged(state),
      fitnessChanged: () => this.#apiServers?.push(this.view()),
      setPeersLater: () => this.setPeersLater(),
      restored: () => this.#maybeReady(),
      giveUpLeadership: () => void handOver(this.#handOver()),
    });
  }

  /** The port of the peer listener. */
  get peerPort(): number {
    return this.#parts.transport.port;
  }

  /** How the node stands now. */
  view(): ViewPush {
    const { consensus, members, contact, feed, agreement, disk, removal, own } = this.#parts;
    return viewOf({
      raft: consensus.raft,
      self: this.#options.identity.name,
      members,
      contact,
      appliedIndex: feed.appliedIndex,
      schemaIndex: this.#schemaIndex,
      ready: this.#ready && agreement.isFit && disk.appends && !removal.removed && !own.isRestoring,
      quarantined: agreement.quarantine.mark !== undefined || agreement.history.isHere,
      catchingUp: this.#parts.catchUp.isBehind,
      generation: this.#options.supervisor.adoptions,
    });
  }

  /** What is wrong at the moment. */
  readonly alarms = () => this.#parts.agreement.alarms.standing;

  get alarmRegistry(): LoopParts['agreement']['alarms'] {
    return this.#parts.agreement.alarms;
  }

  get transport(): LoopParts['transport'] {
    return this.#parts.transport;
  }

  /** From now on peers can compare their users with these. */
  attachUsers(users: { readonly digest: string }): void {
    this.#users = users;
  }

  /** Works off what the core has to say. */
  drain(): void {
    this.#parts.driver.drain();
  }

  /** From now on API servers are told how the node stands. */
  attachApiServers(apiServers: ApiServers, audit: AuditLog): void {
    [this.#apiServers, this.#audit] = [apiServers, audit];
    const { replicaWrites } = this.#options.config.cluster;
    this.#forwarded = new ForwardedWrites(this.#parts.members, audit, replicaWrites);
    audit.alarmBy(this.#parts.agreement.alarms);
    apiServers.push(this.view());
    this.#timers.push(setInterval(() => apiServers.push(this.view()), viewEveryMs));
  }

  /** Answers what an API server asks. */
  serveApiServer(channel: Channel): void {
    serveApiServer(channel, {
      ...this.#parts,
      supervisor: this.#options.supervisor,
      calls: this.#callsContext(),
      permits: this.#permits,
      closed: (frees) => this.#closed(frees),
      handOver: () => this.#handOver(),
      queries: () => ({
        sequencer: this.#parts.writes.sequencer,
        apiServers: this.#apiServers,
        leader: this.view().leader?.apiUrl ?? '',
      }),
      electionMs: this.#options.config.raft.electionMs,
      numbers: () =>
        nodeNumbersOf({
          parts: this.#parts,
          self: this.#options.identity.name,
          dataDirectory: this.#options.config.node.data,
          files: this.#options.effects.files,
          startedMs: this.#startedMs,
          process: this.#processNumbers,
          refusals: this.#refusals,
          writer: this.#options.supervisor,
          apiServers: this.#apiServers,
          audit: this.#audit?.state,
        }),
      status: () => this.#status(),
      report: (check, waitMs) => this.#parts.agreement.report(check, waitMs),
    });
  }

  /** As the leader, hands over; see step-down.ts. */
  stepDown(request: StepDownRequest): ReturnType<typeof stepDown> {
    return stepDown(this.#handOver(), request, this.#options.config.raft.electionMs);
  }

  #status(): Record<string, unknown> {
    const { config, identity, supervisor, effects } = this.#options;
    return statusOf({
      ...this.#parts,
      config,
      raft: this.#parts.consensus.raft,
      view: this.view(),
      cluster: identity.cluster,
      storeId: identity.store,
      startedMs: this.#startedMs,
      nowMs: effects.clock.wallMs(),
      files: effects.files,
      proposalsInFlight: this.#parts.writes.sequencer.size,
      outcomes: this.#parts.agreement.outcomes,
      alarms: this.#parts.agreement.alarms.standing,
      ...this.#parts.own.status,
      writer: { pid: supervisor.pid, restarts: supervisor.restarts },
      apiServers: { pids: this.#apiServers?.pids ?? [], restarts: this.#apiServers?.restarts ?? 0 },
      audit: this.#audit?.state,
      syncMicroseconds: this.#syncMicroseconds,
      disk: { ...this.#parts.disk.state, reserveBytes: this.#parts.disk.reserveBytes },
      version,
    });
  }

  /** Hands leadership over, if there is somebody to take it, and goes on. */
  async resign(): Promise<void> {
    await handOver(this.#handOver());
  }

  /** Hands leadership over if there is somebody to take it, then closes peers and log. */
  async stop(): Promise<void> {
    this.#stopping = true;
    await this.resign();
    for (const timer of this.#timers) clearInterval(timer);
    await stopParts(this.#parts);
    this.#forwarded?.flush();
  }

  /** What these users may do has changed: what they have open was begun under other rules. */
  usersChanged(names: readonly string[]): void {
    this.#parts.transactions.endThoseOf(names);
  }

  /** How often it ticked. */
  get turns(): number {
    return this.#parts.driver.turns;
  }

  /** Starts ticking; called once. */
  start(): void {
    const { consensus, feed, writes, driver, removal } = this.#parts;
    const leads = (): boolean => consensus.raft.softState.role === 'leader';
    this.#options.supervisor.attach({
      onReady: (writer) => {
        this.#schemaIndex = writer.started.schemaIndex;
        const appliedIndex = logIndex(writer.started.appliedIndex);
        this.#parts.agreement.started(appliedIndex, writer.started.outcomeChain);
        feed.attach(writer, appliedIndex);
        this.#parts.compactor.forgetDoubted(feed.settledIndex);
        writes.writer.observeTime(writer.started.timeMs);
        this.#maybeReady();
        this.#apiServers?.push(this.view());
        writes.sequencer.writerReady({ index: appliedIndex, term: writer.started.appliedTerm });
      },
      onLost: ({ killed, failure }) => {
        feed.detach();
        writes.sequencer.writerLost(failure && refused(failure.code, failure.message));
        // A write that is killed must not take the node out of a load balancer.
        if (killed) return;
        this.#ready = false;
        writes.probeDatabase();
        // The write that found the damage is not in the log, so no entry will stall on it.
        if (leads() && indicatesCorruption(failure?.message ?? ''))
          this.#parts.agreement.damaged('');
      },
      onFatal: this.#options.onFatal,
    });
    this.#parts.disk.start();
    this.#parts.gate.attachAlarms(this.#parts.agreement.alarms);
    this.setPeersLater();
    this.#timers.push(
      setInterval(() => driver.turn(removal.shouldTick(leads())), consensus.tickMs),
      setInterval(() => {
        this.#parts.transport.sweep();
        this.#parts.gate.reviewAlarms();
        this.#forwarded?.flush();
      }, sweepEveryMs),
      setInterval(() => this.#parts.vitals.poll(), healthPollIntervalMs),
    );
    // Alone there is nobody to wait for.
    const { voters } = consensus.raft.membership;
    if (voters.length === 1 && voters[0] === this.#self) consensus.raft.campaign();
    driver.schedule();
    this.#parts.own.start();
  }

  /** An append is on the disk. */
  onDurable(sequence: number): void {
    this.#parts.driver.durable(sequence);
  }

  /** A sync of the log took so long. */
  onSynced(microseconds: number): void {
    this.#syncMicroseconds = microseconds;
    this.#parts.numbers.synced(microseconds);
  }

  /** A connection with a peer, or somebody who is none, was refused. */
  onRefused(why: RefusedFor): void {
    this.#refusals.count(why);
  }

  /** Messages of one peer, in order. */
  onMessages(messages: readonly Message[]): void {
    if (this.#parts.removal.leftBehind) return;
    this.#parts.agreement.heard(messages);
    this.#parts.driver.step(messages);
    this.#parts.contact.heard(messages);
  }

  #appended(entries: readonly Entry[]): void {
    if (this.#parts.membership.appended(entries)) this.setPeersLater();
    if (this.#parts.consensus.raft.softState.role === 'leader') return;
    const newest = entries.findLast(({ kind }) => kind === 'command');
    if (newest) this.#parts.writes.writer.observeTime(decodeProposal(newest.data).timeMs);
  }

  /** A snapshot takes the place of the database; no entry behind it has been appended yet. */
  #restarted({ index, clusterRecord }: TakenSnapshot): void {
    this.#parts.compactor.restarted(logIndex(index));
    this.#parts.writes.sequencer.outcomesUnknown(index);
    this.#parts.membership.restarted(logIndex(index), Buffer.from(clusterRecord, 'base64'));
    this.setPeersLater();
  }

  #applied(batch: AppliedBatch, entries: readonly Entry[]): void {
    if (batch.replaced) {
      this.#options.log.info({ index: batch.appliedIndex }, 'a loaded database is in use');
      this.#options.supervisor.loaded();
    }
    this.#schemaIndex = batch.schemaIndex;
    this.#parts.consensus.raft.applied(logIndex(batch.appliedIndex));
    this.#parts.compactor.applied(entries);
    this.#maybeReady();
    // API servers learn the new state before the outcomes: who reads next sees its own write.
    this.#apiServers?.push(this.view());
    this.#parts.writes.sequencer.applied(entries, batch.outcomes);
    this.#parts.driver.drain();
  }

  #maybeReady(): void {
    const { feed, consensus, own, catchUp } = this.#parts;
    // An empty database belongs to nobody yet: the first entry says who the members are.
    if (own.isRestoring || catchUp.isBehind) return;
    if (this.#ready || feed.appliedIndex < Math.max(1, this.#readyIndex)) return;
    if (
      consensus.raft.softState.leader === undefined ||
      this.#options.supervisor.current === undefined
    )
      return;
    this.#ready = true;
    this.#onServing();
  }

  #roleChanged({ role, term, leader }: SoftState): void {
    this.#options.log.info({ role, term, leader }, 'role');
    if (role !== 'leader') {
      deposed(this.#parts);
      this.#options.supervisor.dropSpare();
    }
    this.#maybeReady();
    this.#apiServers?.push(this.view());
  }

  /** The disk has no room for the log, or has room again; reads go on in between. */
  onDiskFull(full: boolean): void {
    this.#parts.disk.logIsFull(full);
  }

  /** A peer can be sent to, or no longer. */
  onLink(name: NodeName, up: boolean, reason: string): void {
    const message = up ? 'peer connected' : 'peer not connected';
    this.#options.log.info(linkFields(name, up, reason), message);
    if (!up) this.#parts.consensus.raft.reportUnreachable(nodeId(name));
  }

  /** Members or addresses changed: dial whom they name, at the end of this turn. */
  setPeersLater(): void {
    if (this.#setPeersScheduled) return;
    this.#setPeersScheduled = true;
    setImmediate(() => {
      this.#setPeersScheduled = false;
      const { transport, members } = this.#parts;
      transport.setPeers(members.addresses());
      transport.sweep();
      this.#parts.gate.reviewAlarms();
    });
  }

  /** A peer offers a snapshot. */
  onSnapshot(from: NodeName, snapshot: SnapshotAnnouncement, incoming: IncomingSnapshot): void {
    this.#parts.snapshots.offered(from, snapshot, incoming);
  }

  /** A peer asks something. */
  onCall(...[from, method, payload, reply]: Parameters<TransportOptions['onCall']>): void {
    if (this.#parts.agreement.answer(from, method, payload, reply)) return;
    if (method === peerCalls.usersDigest && this.#users !== undefined) {
      reply(Buffer.from(this.#users.digest));
      return;
    }
    if (this.#parts.vitals.answer(method, reply)) return;
    if (this.#parts.own.answer(from, method, payload, reply)) return;
    const refusal =
      method === peerCalls.forward ? this.#forwarded?.check(from, payload) : undefined;
    if (refusal !== undefined) reply(refusal);
    else answerPeer(this.#callsContext(), this.#apiServers, method, payload, reply);
  }

  #closed(frees: boolean): BackendRefusal | undefined {
    if (this.#stopping) return refused('shutting_down', 'this node is stopping');
    const { disk, own, agreement } = this.#parts;
    return disk.closed(frees) ?? own.closed ?? agreement.closed;
  }

  #handOver(): HandOver {
    const { consensus, driver, transport } = this.#parts;
    const { clock } = this.#options.effects;
    return { raft: consensus.raft, driver, transport, self: this.#self, clock };
  }

  #callsContext(): PeerCallsContext {
    const { consensus, transport, members, rounds } = this.#parts;
    return {
      raft: consensus.raft,
      transport,
      members,
      rounds,
      self: this.#options.identity.name,
      apiUrl: `https://${addressText(this.#options.config.http.advertise)}`,
      now: () => this.#options.effects.clock.monotonicMs(),
    };
  }
}

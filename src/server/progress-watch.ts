// Feeds the judges of replication/progress with what a running node can observe.
import type { EventEmitter } from 'node:events';
import type { Leadership } from '#cluster/membership/leadership.ts';
import { LinkWatch } from '#cluster/peers/link-watch.ts';
import type { PeerHealth } from '#cluster/peers/peer-health.ts';
import type { Message } from '#raft/message.ts';
import type { Raft } from '#raft/raft.ts';
import type { Entry, NodeId } from '#raft/types.ts';
import type { LogEvents } from '#replication/consensus.ts';
import { DiskLatency } from '#replication/progress/disk-latency.ts';
import { FollowerProgress } from '#replication/progress/follower-progress.ts';
import { LeaderProgress } from '#replication/progress/leader-progress.ts';
import { WriterProgress, type WriterSample } from '#replication/progress/writer-progress.ts';
import type { RaftDriver } from '#replication/raft-driver.ts';
import type { WritePath } from '#replication/write-path.ts';
import type { Alarms } from '#telemetry/alarms.ts';
import type { Transport } from '#transport/transport.ts';
import type { WriterSupervisor } from '#workers/writer/writer-supervisor.ts';

export interface ProgressWatchOptions {
  readonly self: NodeId;
  readonly raft: Raft;
  readonly driver: Pick<RaftDriver, 'on' | 'addAnnotator' | 'drain'>;
  readonly logEvents: EventEmitter<LogEvents>;
  readonly transport: Pick<Transport, 'isUp' | 'isFlowing' | 'partialBytes'>;
  readonly writes: Pick<WritePath, 'sequencer' | 'feed'>;
  readonly supervisor: Pick<WriterSupervisor, 'current' | 'activity'>;
  readonly leadership: Pick<Leadership, 'resign'>;
  readonly peerHealth: Pick<PeerHealth, 'conditionOf'>;
  /** Whether `log_stalled` or `apply_stalled` is active, or an API server has stalled. */
  readonly isStorageStalled: () => boolean;
  /** `raft.electionMs`. */
  readonly electionMs: number;
  readonly alarms: Alarms;
}

const isCommand = ({ kind }: Entry): boolean => kind === 'command';

export class ProgressWatch {
  readonly writer = new WriterProgress();
  readonly disk: DiskLatency;
  readonly links: LinkWatch;
  readonly #options: ProgressWatchOptions;
  readonly #followers: FollowerProgress;
  readonly #leader: LeaderProgress;

  constructor(options: ProgressWatchOptions) {
    const { self, raft, driver, logEvents, transport, writes, leadership } = options;
    const { peerHealth, isStorageStalled, electionMs, alarms } = options;
    const followers = new FollowerProgress({
      raft,
      isConnected: (name) => transport.isFlowing(name),
      partialBytesFrom: (name) => transport.partialBytes(name),
    });
    this.#options = options;
    this.#followers = followers;
    this.disk = new DiskLatency(alarms);
    this.links = new LinkWatch({ self, raft, transport, followers, peerHealth, alarms });
    this.#leader = new LeaderProgress({
      self,
      raft,
      writer: this.writer,
      followers,
      disk: this.disk,
      isStorageStalled,
      conditionOf: (name) => peerHealth.conditionOf(name),
      handOver: (isEligible) => void leadership.resign(isEligible),
      electionMs,
      alarms,
    });
    logEvents.on('synced', (microseconds) => this.disk.recordSync(Math.ceil(microseconds / 1000)));
    writes.feed.on('applied', (_batch, entries) => {
      if (entries.some(isCommand)) this.#leader.recordWrite();
    });
    driver.addAnnotator((message) => this.#withPartialBytes(message));
    driver.on('received', (messages) => this.#collectPartialBytes(messages));
  }

  /** Call it every `progressTickMs`. */
  tick(): void {
    this.writer.tick(this.#sampleWriter());
    this.disk.tick(this.writer.diskWaitMs);
    this.#followers.tick();
    this.links.tick();
    this.#leader.tick();
    this.#options.driver.drain();
  }

  /** A writer that waits for a quorum, or for the next step of a transaction, has nothing to do. */
  #sampleWriter(): WriterSample | undefined {
    const { writes, supervisor } = this.#options;
    const { sequencer, feed } = writes;
    const task = sequencer.startedCount + feed.appliedIndex;
    if (sequencer.isExecuting || feed.isApplying || supervisor.current === undefined) {
      return { task, activity: supervisor.activity() };
    }
    // The entries are being read from the log. The writer's timers must not pass for work on them.
    return feed.stuckAt === undefined ? undefined : { task, activity: undefined };
  }

  #withPartialBytes(message: Message): Message {
    if (message.kind !== 'heartbeat-reply') return message;
    const partialBytes = this.#options.transport.partialBytes(message.to);
    return partialBytes === 0 ? message : { ...message, partialBytes };
  }

  #collectPartialBytes(messages: readonly Message[]): void {
    for (const message of messages) {
      if (message.kind !== 'heartbeat-reply' || message.partialBytes === undefined) continue;
      this.#followers.recordPartial(message.from, message.partialBytes);
    }
  }
}

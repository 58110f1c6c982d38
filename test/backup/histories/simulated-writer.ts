// A cluster as its store sees it: the real archiver, watch and segments, on a log that the test
// fills. All run in this process, so that a history takes milliseconds. The wall clock stands
// still, so no time can tell two writers apart.
import assert from 'node:assert/strict';
import { setImmediate } from 'node:timers/promises';
import { createArchiveService } from '#backup/archive/archive-service.ts';
import { Archiver } from '#backup/archive/archiver.ts';
import { type BackupStore, writeObject } from '#backup/store/backup-store.ts';
import {
  formatBackupName,
  type Manifest,
  manifestFormat,
  manifestNameOf,
} from '#backup/store/object-names.ts';
import { StoreWatch } from '#backup/watch/store-watch.ts';
import { CodedError } from '#base/errors.ts';
import { systemEffects } from '#base/io/effects.ts';
import { Alarms } from '#base/telemetry/alarms.ts';
import { createLogger } from '#base/telemetry/logger.ts';
import { firstTermOf, recoveryTermAfter } from '#config/data-directory/epoch.ts';
import { noBytes } from '#protocol/protobuf.ts';
import { type Entry, type EntryKind, logIndex, term } from '#raft/types.ts';
import { type LeaderTask, type LeaderTaskOptions, LeaderTasks } from '#replication/leader-tasks.ts';
import { commandEntry } from '#test/db/support.ts';

const cluster = '01234567';
const nowMs = Date.UTC(2030, 0, 1);
const logger = createLogger('fatal', 'json', { node: 'n1', part: 'test' });

/** The labels of the writes among these entries. They stand for the content of the database. */
export const writesIn = (entries: readonly Entry[]): readonly string[] =>
  entries.flatMap(({ data }) => /<[a-z]+ \d+>/.exec(Buffer.from(data).toString()) ?? []);

export const createMemoryStore = (): BackupStore => {
  const objects = new Map<string, Buffer>();
  return {
    description: 'memory',
    list: async () => [...objects].map(([name, { length }]) => ({ name, bytes: length })),
    put: async (name, source) => {
      const content = Buffer.alloc(source.bytes);
      source.read(content, 0);
      objects.set(name, content);
    },
    get: async function* (name) {
      const content = objects.get(name);
      if (content === undefined) throw new CodedError('store_failed', `${name} does not exist`);
      yield content;
    },
    remove: async (name) => void objects.delete(name),
    close: () => undefined,
  };
};

class ObservedTasks extends LeaderTasks {
  readonly all: LeaderTask[] = [];

  override add(options: LeaderTaskOptions): LeaderTask {
    const task = super.add(options);
    this.all.push(task);
    return task;
  }
}

interface SimulatedNode {
  readonly archiver: Archiver;
  readonly alarms: Alarms;
  readonly tasks: ObservedTasks;
}

export class SimulatedWriter {
  readonly log: Entry[];
  readonly #name: string;
  readonly #store: BackupStore;
  readonly #recipients: readonly string[] | undefined;
  #leader: SimulatedNode | undefined;
  #term: number;
  /** The leader's log begins here. */
  #firstIndex = 1;
  #monotonicMs = 0;
  #uploads: 'flowing' | 'delay-next' | 'delayed' = 'flowing';
  readonly #delayedUploads: (() => void)[] = [];

  /** Stores nothing before its first election. */
  constructor(name: string, store: BackupStore, recipients?: readonly string[], log: Entry[] = []) {
    this.log = log;
    this.#name = name;
    this.#store = store;
    this.#recipients = recipients;
    this.#term = log.at(-1)?.term ?? 0;
  }

  get alarms(): readonly string[] {
    return this.#leader?.alarms.active.map(({ name }) => name) ?? [];
  }

  get timeline(): number | undefined {
    return this.#leader?.archiver.timeline;
  }

  copy(): SimulatedWriter {
    return new SimulatedWriter('copy', this.#store, this.#recipients, [...this.log]);
  }

  append(kind: EntryKind): void {
    const index = logIndex(this.log.length + 1);
    const sql = `INSERT INTO t VALUES('<${this.#name} ${index}>')`;
    const data = kind === 'command' ? commandEntry(index, [sql], { timeMs: nowMs }).data : noBytes;
    this.log.push({ index, term: term(this.#term), kind, data });
  }

  /** After a `restart`, the new leader has not heard how far the archive has come. */
  async elect(cause: 'restart' | 'transfer'): Promise<void> {
    const previous = cause === 'transfer' ? this.#leader?.archiver : undefined;
    const node = this.#startNode(previous);
    await this.#tick(node);
    this.stop();
    this.#leader = node;
    this.#term += 1;
    this.append('barrier');
  }

  /** As `stockade recover`: the next election is in a new epoch. */
  recover(): void {
    this.#term = firstTermOf(recoveryTermAfter(term(this.#term)) ?? assert.fail());
  }

  /** An upload that is on its way still arrives. */
  stop(): void {
    this.#leader?.tasks[Symbol.dispose]();
    this.#leader = undefined;
    this.#uploads = 'flowing';
  }

  /** Discards as much of the log as the archiver allows. */
  compact(): void {
    this.#firstIndex = Math.max(this.#firstIndex, (this.#leader?.archiver.heldIndex ?? 0) + 1);
  }

  /** Discards the log although it is not archived, which leaves a gap. */
  dropLog(): void {
    this.#firstIndex = this.log.length + 1;
  }

  /** The next segment reaches the store only with `deliver`. */
  delayUpload(): void {
    if (this.#uploads === 'flowing') this.#uploads = 'delay-next';
  }

  async deliver(): Promise<void> {
    this.#uploads = 'flowing';
    for (const deliver of this.#delayedUploads.splice(0)) deliver();
    await this.#settle(this.#leader);
  }

  /** Lets a minute pass, in which the leader archives, and inspects the store. */
  work(): Promise<void> {
    return this.#tick(this.#leader);
  }

  /** Stores the list of writes in place of a database, if the archiver permits a backup. */
  async backUp(): Promise<void> {
    const { timeline } = this;
    const index = this.log.length;
    if (timeline === undefined) return;
    if (!(await this.#archiveThrough(index)) || this.timeline !== timeline) return;
    const name = formatBackupName({ createdMs: nowMs, cluster, timeline, index });
    const digest = '0'.repeat(64);
    const manifest: Manifest = {
      ...{ format: manifestFormat, name, cluster, node: 'n1', engine: '', load: '' },
      ...{ index, term: this.#term, clusterTimeMs: 0, elapsedMs: 0 },
      ...{ content: digest, rows: 0, databaseBytes: 0, bytes: 0, sha256: digest },
    };
    await writeObject(this.#store, name, Buffer.from(JSON.stringify(writesIn(this.log))));
    await writeObject(this.#store, manifestNameOf(name), Buffer.from(JSON.stringify(manifest)));
  }

  /** The archiver polls in real time, so a second call asks for the result without waiting. */
  async #archiveThrough(index: number): Promise<boolean | undefined> {
    const cancellation = new AbortController();
    const ask = () =>
      this.#leader?.archiver.archiveThrough(index, cancellation.signal).then(
        () => true,
        () => false,
      );
    void ask();
    await this.#settle(this.#leader);
    cancellation.abort();
    return ask();
  }

  async #tick(node: SimulatedNode | undefined): Promise<void> {
    this.#monotonicMs += 60_000;
    node?.tasks.tick();
    await this.#settle(node);
  }

  async #settle(node: SimulatedNode | undefined): Promise<void> {
    do await setImmediate();
    while (this.#uploads !== 'delayed' && node?.tasks.all.some(({ isRunning }) => isRunning));
  }

  #startNode(previous: Archiver | undefined): SimulatedNode {
    const clock = {
      ...systemEffects.clock,
      wallMs: () => nowMs,
      monotonicMs: () => this.#monotonicMs,
    };
    const alarms = new Alarms(logger, clock.wallMs);
    const tasks = new ObservedTasks({ alarms, clock, log: logger });
    const recipients = this.#recipients;
    const context = {
      ...systemEffects,
      ...{ clock, alarms, tasks, log: logger },
      identity: () => ({ cluster }),
      store: () => ({ kind: 'directory' as const, path: '', ...(recipients && { recipients }) }),
      mayRun: () => this.#leader?.tasks === tasks,
    };
    const lastIndex = () => logIndex(this.log.length);
    const read = (from: number) => (from < this.#firstIndex ? [] : this.log.slice(from - 1));
    const report = previous && { ...previous.status(), findings: previous.findings };
    const archiver = new Archiver({
      ...context,
      startJob: () => this.#startJob(context),
      neutralizedIndex: 0,
      expectsReports: () => false,
      hasDiskSpace: () => true,
      raft: {
        cachedEntries: read,
        softState: { role: 'leader', term: term(this.#term + 1), leader: undefined },
        get commitIndex() {
          return lastIndex();
        },
      },
      raftLog: { read: async (from) => read(from) },
      feed: {
        get settledIndex() {
          return lastIndex();
        },
      },
      rounds: { request: async () => ({ kind: 'index', index: lastIndex() }) },
      calls: { serve: () => undefined, tryCall: async () => report as never },
    });
    new StoreWatch({ ...context, archiver, keepForMs: undefined });
    return { archiver, alarms, tasks };
  }

  /** Like a process, a released job begins no upload, and reports no result of one. */
  #startJob(effects: typeof systemEffects) {
    const exit = new AbortController();
    const put: BackupStore['put'] = async (name, source) => {
      exit.signal.throwIfAborted();
      if (this.#uploads === 'delay-next' && name.includes('-log-')) {
        this.#uploads = 'delayed';
        await new Promise<void>((resolve) => this.#delayedUploads.push(resolve));
      }
      await this.#store.put(name, source);
      exit.signal.throwIfAborted();
    };
    const calls = createArchiveService(async () => ({ ...this.#store, put }), effects);
    return { calls, release: () => exit.abort() };
  }
}

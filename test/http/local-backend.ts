// A single-node backend in one process, with the real writer, reader and sequencer but no Raft.
// Tests set its fields to simulate a follower, a missing leader or a refusal.

import { setImmediate as nextTurn } from 'node:timers/promises';
import { openBackup } from '#backup/backup-process.ts';
import { openLoad } from '#backup/load/load-process.ts';
import { systemClock } from '#base/io/clock.ts';
import { systemFiles } from '#base/io/file-system.ts';
import { cryptoRandom } from '#base/io/random.ts';
import { atOnce } from '#base/sliced.ts';
import type { Sample } from '#base/telemetry/exposition.ts';
import { sumStatistics } from '#base/telemetry/statement-statistics.ts';
import { ChangeReader } from '#db/changes/read-changes.ts';
import { ReaderConnections } from '#db/reader/reader-connections.ts';
import { openWriter } from '#db/writer/open-writer.ts';
import type { AppliedBatch, Writer } from '#db/writer/writer.ts';
import type { ApiServer } from '#http/api-server.ts';
import type { DoubleQuotedStrings } from '#protocol/authorization.ts';
import type { BackendRefusal, ClusterNode } from '#protocol/backend.ts';
import { decodeCommand, encodeCommand } from '#protocol/command-codec.ts';
import { decodeForwardReply, encodeForwardRequest } from '#protocol/forward.ts';
import { refused } from '#protocol/write-request.ts';
import { LeaderTransactions } from '#replication/transactions/transactions.ts';
import type { UsersReply } from '#security/auth/auth-file-watcher.ts';
import type { Backend, NodeView, RunningQuery } from '#service/backend.ts';
import type { KillResult } from '#service/running-requests.ts';
import { captureSettings } from '../db/support.ts';
import { openLocalWrites } from './local-writes.ts';

/** The part of the view that a test overrides. */
export type LocalView = Partial<NodeView>;

let backendCount = 0;

const snapshotEnded = refused('transaction_ended', 'the snapshot has ended');

export class LocalBackend implements Backend {
  readonly directory: string;
  readonly holder = { node: 'n1', apiServer: ++backendCount };
  readonly #captures: boolean;
  #changes: ChangeReader | undefined;
  readonly #writer: Writer;
  #readers: ReaderConnections;
  #applied: { readonly appliedIndex: number; readonly schemaIndex: number };
  /** Overrides of the view. */
  viewOverrides: LocalView = {};
  /** The age of the view. */
  leaderSilenceMs = 0;
  readonly electionMs = 600;
  /** Replace the outcomes of the next applied writes, one each. */
  readonly lostOutcomes: BackendRefusal[] = [];
  /** While set, returned instead of performing a call. */
  refusal: BackendRefusal | undefined;
  /** While set, returned instead of performing a write. */
  refuseProposals: BackendRefusal | undefined;
  /** Makes reads time out. */
  readsTimeOut = false;
  /** The setting that readers get. */
  doubleQuotedStrings: DoubleQuotedStrings = 'in-rows';
  /** Maps the real schema index of a read to the reported one. */
  mapReadSchemaIndex: ((schemaIndex: number) => number) | undefined;
  /** The leader's side of forwarding: another API server's `serveForwarded`. */
  leaderApiServer: ((bytes: Uint8Array) => Promise<Uint8Array>) | undefined;
  cluster: readonly ClusterNode[] = [];
  nodeStatus: Record<string, unknown> = {};
  /** The metrics of this node's API servers. */
  apiServerSamples: () => readonly (readonly Sample[])[] = () => [];
  readersKilled = 0;
  readers = 1;
  /** Implements reloading the auth file. */
  onReloadUsers: () => UsersReply = () => ({ kind: 'kept', code: 'not_ready', message: 'not set' });
  /** Requested leadership transfers. */
  readonly stepDowns: { readonly to: string; readonly waitMs: number }[] = [];
  /** Requested member removals. */
  readonly removed: string[] = [];
  /** Requests that reached the backend, by kind. */
  readonly calls = {
    propose: 0,
    transact: 0,
    authorize: 0,
    read: 0,
    readMore: 0,
    forward: 0,
    readIndex: 0,
  };
  /** Called when `refusal` was used. */
  onRefusal: (() => void) | undefined;
  /** Changes the schema just before every proposal. */
  changesSchemaBeforeWrites = false;
  readonly #foreignKeys: NodeView['foreignKeys'];
  readonly #snapshots = new Set<string>();
  #schemaChanges = 0;
  #snapshotIndex = 0;
  #transactions: LeaderTransactions;
  readonly #local: ReturnType<typeof openLocalWrites>;

  constructor(
    dataDirectory: string,
    options: { readonly foreignKeys?: boolean; readonly captures?: boolean } = {},
  ) {
    this.directory = dataDirectory;
    const effects = { files: systemFiles, random: cryptoRandom, clock: systemClock };
    const { captures = false, ...others } = options;
    this.#captures = captures;
    this.#foreignKeys = options.foreignKeys ?? false;
    const changes = captures ? { changes: captureSettings } : {};
    this.#writer = openWriter({ dataDirectory, ...effects, ...others, ...changes });
    this.#readers = new ReaderConnections({ dataDirectory, ...effects });
    this.#applied = this.#writer.state;
    this.#local = openLocalWrites(this.#writer, (batch) => this.#onApplied(batch));
    this.#transactions = new LeaderTransactions(this.#local.writes, cryptoRandom, {
      warn: () => undefined,
    });
  }

  get view(): NodeView {
    const { appliedIndex, schemaIndex } = this.#applied;
    return {
      name: 'n1',
      role: 'leader',
      voter: true,
      term: 1,
      leader: {
        name: 'n1',
        apiUrl: 'https://127.0.0.1:4001',
        peerAddress: '127.0.0.1:4002',
      },
      commitIndex: appliedIndex,
      appliedIndex,
      schemaIndex,
      leaderContactMs: 0,
      dataAgeMs: 0,
      inheritedIndex: 0,
      leaseMs: (this.viewOverrides.role ?? 'leader') === 'leader' ? this.electionMs / 2 : 0,
      ready: true,
      quarantined: false,
      generation: 0,
      history: '0123456789abcdef',
      foreignKeys: this.#foreignKeys,
      ...this.viewOverrides,
    };
  }

  close(): void {
    this.#local.close();
    this.#readers.close();
    this.#changes?.close();
    this.#writer.close();
  }

  /** The data of the newest entry in the log. */
  get lastEntry(): Uint8Array {
    return this.#local.lastEntry();
  }

  /** Lets time pass in the write queue, whose clock otherwise stands still. */
  startClock(): void {
    this.#local.startClock();
  }

  get transactions(): LeaderTransactions {
    return this.#transactions;
  }

  get transactionResults(): LeaderTransactions['resultCounts'] {
    return this.#transactions.resultCounts;
  }

  /** Leaves only what the database knows of transactions, as another leader would have. */
  forgetTransactions(): void {
    this.#transactions = new LeaderTransactions(this.#local.writes, cryptoRandom, {
      warn: () => undefined,
    });
  }

  viewAgeMs(): number {
    return this.leaderSilenceMs;
  }

  propose: Backend['propose'] = async (proposal) => {
    this.calls.propose += 1;
    if (this.refusal !== undefined) return this.#refuse(this.refusal);
    if (this.refuseProposals !== undefined) return nextTurn(this.refuseProposals);
    if (this.changesSchemaBeforeWrites) {
      this.#schemaChanges += 1;
      const { schemaIndex } = this.view;
      const texts = [`CREATE TABLE moved_${this.#schemaChanges}(a)`];
      const statements = [{ text: 0, positional: [], named: [] }];
      const common = { transaction: false, changesSchema: true, user: 'other', requestId: '' };
      const command = encodeCommand({ texts, statements, schemaIndex, ...common });
      void this.#local.writes.submit({ ...proposal, command });
    }
    const reply = await this.#local.writes.submit(proposal);
    return this.lostOutcomes.shift() ?? reply;
  };

  transact: Backend['transact'] = (step) => {
    this.calls.transact += 1;
    if (this.refusal !== undefined) return this.#refuse(this.refusal);
    return new Promise((resolve) => this.#transactions.transact(step, resolve));
  };

  changes: Backend['changes'] = ({ after, bytesMax }) => {
    if (this.#captures) this.#changes ??= ChangeReader.open(this.directory, systemFiles);
    const found = this.#changes?.read({ after, bytesMax });
    return nextTurn(found ?? refused('changes_off', 'off'));
  };

  changesHistory: Backend['changesHistory'] = () => nextTurn('local');

  users: Backend['users'] = () => Promise.resolve([]);
  denials: Backend['denials'] = () => Promise.resolve([]);
  reloadUsers: Backend['reloadUsers'] = () => Promise.resolve(this.onReloadUsers());

  readIndex: Backend['readIndex'] = async () => {
    this.calls.readIndex += 1;
    if (this.refusal !== undefined) return this.#refuse(this.refusal);
    await nextTurn();
    return { kind: 'index', index: this.#applied.appliedIndex };
  };

  whenApplied: Backend['whenApplied'] = async (index) => {
    await nextTurn();
    return this.view.appliedIndex >= index;
  };

  authorize: Backend['authorize'] = async (request) => {
    this.calls.authorize += 1;
    if (this.refusal !== undefined) return this.#refuse(this.refusal);
    await nextTurn();
    const { doubleQuotedStrings = this.doubleQuotedStrings } = request;
    const reply = this.#readers
      .find(request.snapshot)
      ?.authorize({ ...request, doubleQuotedStrings });
    return reply ?? snapshotEnded;
  };

  read: Backend['read'] = async (request) => {
    this.calls.read += 1;
    if (this.refusal !== undefined) return this.#refuse(this.refusal);
    await nextTurn();
    if (this.readsTimeOut) return refused('timeout', 'The read took too long');
    const { texts, statements } = decodeCommand(request.command);
    const rows = this.#readers.read({ ...request, texts, statements }, request.snapshot);
    if (rows === undefined) return snapshotEnded;
    if (rows.snapshot !== undefined) this.#snapshots.add(rows.snapshot);
    const schemaIndex = this.mapReadSchemaIndex?.(rows.schemaIndex) ?? rows.schemaIndex;
    return { ...rows, schemaIndex };
  };

  readMore: Backend['readMore'] = async ({ snapshot }) => {
    this.calls.readMore += 1;
    if (this.refusal !== undefined) return this.#refuse(this.refusal);
    await nextTurn();
    const rows = this.#readers.readMore(snapshot);
    return rows ?? snapshotEnded;
  };

  closeSnapshot: Backend['closeSnapshot'] = (snapshot) => {
    this.#snapshots.delete(snapshot);
    this.#readers.release(snapshot);
  };

  get snapshots(): number {
    return this.#snapshots.size;
  }

  forward: Backend['forward'] = async (request) => {
    this.calls.forward += 1;
    if (this.refusal !== undefined) return this.#refuse(this.refusal);
    const reply = await this.leaderApiServer?.(atOnce(encodeForwardRequest(request)));
    return reply === undefined
      ? new Promise(() => {})
      : { kind: 'reply', ...decodeForwardReply(reply) };
  };

  stepDown: Backend['stepDown'] = (to, waitMs) => {
    this.stepDowns.push({ to, waitMs });
    return Promise.resolve(this.refusal ?? { kind: 'done' });
  };

  consistencyRequests: { readonly check: boolean; readonly waitMs: number }[] = [];
  consistency: Backend['consistency'] = (check, waitMs) => {
    this.consistencyRequests.push({ check, waitMs });
    return Promise.resolve({ kind: 'report', report: '{"leader":"n1"}' });
  };
  removeMember: Backend['removeMember'] = (name) => {
    this.removed.push(name);
    return Promise.resolve(this.refusal ?? { kind: 'done' });
  };

  reap: Backend['reap'] = () =>
    Promise.resolve(this.refusal ?? { kind: 'reaped', ...this.#writer.reap() });

  backup: Backend['backup'] = (request) => openBackup({ directory: this.directory, ...request });

  openLoad: Backend['openLoad'] = () => openLoad(this.directory);

  snapshot: Backend['snapshot'] = () => {
    const made = this.#applied.appliedIndex > this.#snapshotIndex;
    this.#snapshotIndex = this.#applied.appliedIndex;
    return Promise.resolve({ kind: 'done', made });
  };

  apiServerStatistics: ApiServer['statistics'] | undefined;
  statistics: Backend['statistics'] = () => {
    const lists = [this.apiServerStatistics?.list() ?? [], this.#transactions.statistics.list()];
    return Promise.resolve({ statements: sumStatistics(lists), unanswered: [] });
  };
  resetStatistics: Backend['resetStatistics'] = () => {
    this.apiServerStatistics?.reset();
    this.#transactions.statistics.reset();
    return Promise.resolve([]);
  };

  metrics: Backend['metrics'] = () =>
    Promise.resolve({
      proposalsInFlight: 3,
      alarms: ['apply_stalled'],
      restarts: { writer: 1, api: 2 },
      samples: [{ name: 'stockade_backup_running', labels: {}, value: 1 }],
      apiServers: this.apiServerSamples(),
    });

  nodes: Backend['nodes'] = () => Promise.resolve(this.cluster);

  /** Implement listing and killing running requests. */
  onListQueries: () => readonly RunningQuery[] = () => [];
  onKill: (id: string) => KillResult = () => 'unknown';
  queries: Backend['queries'] = () => Promise.resolve(this.onListQueries());
  kill: Backend['kill'] = (id) => {
    if (this.refusal !== undefined) return Promise.resolve(this.refusal);
    const result = this.onKill(id);
    const { sequencer } = this.#local.writes;
    const isCancelled = result === 'proposed' && sequencer.cancel(id, refused('killed', 'killed'));
    if (result === 'killed' || isCancelled) return Promise.resolve({ kind: 'done' });
    const code = result === 'unknown' ? 'not_found' : 'not_killable';
    return Promise.resolve({ kind: 'refused', code, message: result, applied: 'no' });
  };

  killAnywhere: Backend['killAnywhere'] = (id) => this.kill(id);
  overview: Backend['overview'] = () =>
    Promise.resolve({
      members: [],
      alarms: [],
      backups: null,
      queries: this.onListQueries().map((query) => ({ ...query, node: this.view.name })),
      unanswered: [],
      read_replica: false,
    });
  abandon: Backend['abandon'] = () => undefined;

  status: Backend['status'] = () => Promise.resolve(this.nodeStatus);

  async #refuse(refusal: BackendRefusal): Promise<BackendRefusal> {
    await nextTurn();
    this.onRefusal?.();
    return refusal;
  }

  #onApplied(applied: AppliedBatch): void {
    this.#applied = applied;
    if (applied.replaced) {
      this.#readers.close();
      this.#readers = new ReaderConnections({
        dataDirectory: this.directory,
        files: systemFiles,
        random: cryptoRandom,
        clock: systemClock,
      });
    }
    this.#writer.maintain();
  }
}

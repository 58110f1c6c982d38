// Samples the memory and file descriptors of every process of every node, and the use of disks.

import { readdirSync, readFileSync, statSync } from 'node:fs';
import { basename, join } from 'node:path';
import { systemFiles } from '#base/io/file-system.ts';
import { treeMemoryOf } from '#base/io/proc.ts';
import type { Cluster } from '#test/harness/cluster.ts';
import { isLongEnough, type Resource, type Series } from './growth.ts';
import { statusOf, within } from './nodes.ts';

const mib = 1024 * 1024;

/** No fault ends these, so a run in which they do not live long enough has checked too little. */
const requiredOwners = ['node of n1', 'writer of n1', 'api-server of n1'];

/** Such as `reader` or `archive`. @throws if the process has exited */
const roleOf = (pid: number): string | undefined =>
  /\0stockade-([\w-]+)\0$/.exec(readFileSync(`/proc/${pid}/cmdline`, 'utf8'))?.[1];

/** Files may disappear while they are sampled. */
const orZero = (read: () => number): number => {
  try {
    return read();
  } catch {
    return 0;
  }
};

const diskMibOf = (directory: string, isCounted: (name: string) => boolean): number =>
  orZero(() =>
    readdirSync(directory, { recursive: true, encoding: 'utf8' })
      .filter((path) => isCounted(basename(path)))
      .map((path) => orZero(() => statSync(join(directory, path)).blocks * 512))
      .reduce((sum, bytes) => sum + bytes, 0),
  ) / mib;

const rounded = (value: number): number => Math.round(value * 100) / 100;

export class ResourceSampler {
  readonly #cluster: Cluster;
  readonly #archive: string;
  readonly #startMs = performance.now();
  /** By owner, resource and process ID. */
  readonly #series = new Map<string, Series>();
  #isPolling = false;

  constructor(cluster: Cluster, archive: string) {
    this.#cluster = cluster;
    this.#archive = archive;
  }

  get series(): readonly Series[] {
    return [...this.#series.values()];
  }

  /** The series of all that lived long enough to be judged, and of those that should have. */
  get judged(): readonly Series[] {
    const long = this.series.filter(isLongEnough);
    // Not by any resource: a spare writer lives long too, but only the active one reports a heap.
    const resource = 'live heap, MiB';
    const isHeapOf = (owner: string) => (one: Series) =>
      one.owner === owner && one.resource === resource;
    const missing = requiredOwners.filter((owner) => !long.some(isHeapOf(owner)));
    return [
      ...long,
      ...missing.map(
        (owner): Series =>
          this.series.findLast(isHeapOf(owner)) ?? { owner, resource, samples: [] },
      ),
    ];
  }

  async poll(): Promise<void> {
    if (this.#isPolling) return;
    this.#isPolling = true;
    this.#sampleDisks();
    const running = this.#cluster.indexes.filter((index) => this.#cluster.node(index).pid !== 0);
    for (const index of running) this.#sampleProcesses(index);
    // A fault may have paused a node.
    await Promise.allSettled(running.map((index) => this.#sampleHeaps(index)));
    this.#isPolling = false;
  }

  #sampleProcesses(index: number): void {
    const nodePid = this.#cluster.node(index).pid;
    for (const { pid, anonymousBytes } of treeMemoryOf(nodePid, systemFiles)) {
      try {
        const owner = `${pid === nodePid ? 'node' : (roleOf(pid) ?? 'child')} of n${index + 1}`;
        this.#add(owner, 'descriptors', readdirSync(`/proc/${pid}/fd`).length, pid);
        this.#add(owner, 'anonymous memory, MiB', anonymousBytes / mib, pid);
      } catch {
        // The process has just exited.
      }
    }
  }

  /** Only these processes report their heap. */
  async #sampleHeaps(index: number): Promise<void> {
    const { node, writer, api_servers } = (await statusOf(this.#cluster, index)).processes;
    const metrics = (await this.#cluster.request(index, '/metrics', within(5000))).text;
    for (const [role, label, pid] of [
      ['node', 'node', node],
      ['writer', 'writer', writer.pid],
      ['api-server', 'api', api_servers.pids[0]],
    ] as const) {
      const line = new RegExp(
        `^stockade_process_live_heap_bytes{.*process="${label}".*} (.+)`,
        'm',
      );
      const bytes = line.exec(metrics)?.[1];
      if (bytes !== undefined)
        this.#add(`${role} of n${index + 1}`, 'live heap, MiB', Number(bytes) / mib, pid);
    }
  }

  /** The database is left out: it keeps every row and, for an hour, every idempotency key. */
  #sampleDisks(): void {
    const otherFiles = this.#cluster.indexes.map((index) =>
      diskMibOf(this.#cluster.node(index).directory, (name) => name !== 'state.sqlite'),
    );
    const archivedLog = diskMibOf(this.#archive, (name) => name.startsWith('stockade-log-'));
    const backups = readdirSync(this.#archive).filter((name) => name.endsWith('.json'));
    this.#add('largest node without its database', 'disk, MiB', Math.max(...otherFiles));
    this.#add('archived log', 'disk, MiB', archivedLog);
    this.#add('backups', 'objects', backups.length);
  }

  #add(owner: string, resource: Resource, value: number, pid = 0): void {
    const key = `${owner} ${resource} ${pid}`;
    const minute = (performance.now() - this.#startMs) / 60_000;
    const earlier = this.#series.get(key)?.samples ?? [];
    const samples = [...earlier, [rounded(minute), rounded(value)] as const];
    this.#series.set(key, { owner, resource, samples });
  }
}

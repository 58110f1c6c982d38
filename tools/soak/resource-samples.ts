// Samples the memory and file descriptors of the first node's processes, and the use of disks.
import { readdirSync, statSync } from 'node:fs';
import { basename, join } from 'node:path';
import type { Resource, Series } from './growth.ts';
import type { Nodes } from './nodes.ts';

const mib = 1024 * 1024;

const processMetrics = [
  { name: 'stockade_process_live_heap_bytes', resource: 'live heap, MiB', unit: mib },
  { name: 'stockade_process_anonymous_memory_bytes', resource: 'anonymous memory, MiB', unit: mib },
  { name: 'stockade_process_open_fds', resource: 'descriptors', unit: 1 },
] as const;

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
  readonly #nodes: Nodes;
  readonly #archive: string;
  readonly #startMs = performance.now();
  readonly #series = new Map<string, Series>();
  readonly #pids = new Map<string, number>();
  #isPolling = false;

  constructor(nodes: Nodes, archive: string) {
    this.#nodes = nodes;
    this.#archive = archive;
  }

  get series(): readonly Series[] {
    return [...this.#series.values()];
  }

  async poll(): Promise<void> {
    if (this.#isPolling) return;
    this.#isPolling = true;
    this.#sampleDisks();
    // A fault may have paused the node. A series with too few samples is a finding later.
    await this.#sampleProcesses().catch(() => undefined);
    this.#isPolling = false;
  }

  async #sampleProcesses(): Promise<void> {
    const { node, writer, api_servers } = (await this.#nodes.status(0)).processes;
    const metrics = (await this.#nodes.request(0, '/metrics')).body.toString();
    const pids = { node, writer: writer.pid, api: api_servers.pids[0] ?? 0 };
    for (const [kind, pid] of Object.entries(pids)) {
      const owner = `${kind} of n1`;
      const hasRestarted = this.#pids.get(owner) !== pid;
      this.#pids.set(owner, pid);
      for (const { name, resource, unit } of processMetrics) {
        if (hasRestarted) this.#series.set(owner + resource, { owner, resource, samples: [] });
        const value = new RegExp(`^${name}{.*process="${kind}".*} (.+)`, 'm').exec(metrics)?.[1];
        if (value !== undefined) this.#add(owner, resource, Number(value) / unit);
      }
    }
  }

  /** The database is left out: it keeps every row and, for an hour, every idempotency key. */
  #sampleDisks(): void {
    const otherFiles = this.#nodes.all.map((index) =>
      diskMibOf(this.#nodes.directoryOf(index), (name) => name !== 'state.sqlite'),
    );
    const archivedLog = diskMibOf(this.#archive, (name) => name.startsWith('stockade-log-'));
    const backups = readdirSync(this.#archive).filter((name) => name.endsWith('.json'));
    this.#add('largest node without its database', 'disk, MiB', Math.max(...otherFiles));
    this.#add('archived log', 'disk, MiB', archivedLog);
    this.#add('backups', 'objects', backups.length);
  }

  #add(owner: string, resource: Resource, value: number): void {
    const minute = (performance.now() - this.#startMs) / 60_000;
    const earlier = this.#series.get(owner + resource)?.samples ?? [];
    const samples = [...earlier, [rounded(minute), rounded(value)] as const];
    this.#series.set(owner + resource, { owner, resource, samples });
  }
}

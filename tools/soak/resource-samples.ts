// Samples memory, file descriptors and disk use. A leak shows as growth from the second quarter of
// the run to the last; in the first, caches and retention periods fill up.
import { readdirSync, readFileSync, statSync } from 'node:fs';
import { basename, join } from 'node:path';
import { formatTable } from '#text/table.ts';
import { memoryMiBOf, treeOf } from '../bench/process-tree.ts';
import type { Nodes } from './nodes.ts';

const mib = 1024 * 1024;
/** A series is flat if its median grows by at most this share, plus a few MiB or descriptors. */
const growthMax = 0.15;
const noise = 5;
/** The databases keep every row and, for an hour, every idempotency key. */
const growingSeries = 'largest database file, MiB';

/** Files and processes may disappear while they are sampled. */
const orZero = (read: () => number): number => {
  try {
    return read();
  } catch {
    return 0;
  }
};

const sum = (values: readonly number[]): number => values.reduce((a, b) => a + b, 0);

const descriptorsOf = (pid: number): number => orZero(() => readdirSync(`/proc/${pid}/fd`).length);

/** The `Rss` of a process depends less on the other processes than its `Pss`. */
const residentMibOf = (pid: number): number =>
  orZero(() =>
    Number(/^VmRSS:\s+(\d+)/m.exec(readFileSync(`/proc/${pid}/status`, 'latin1'))?.[1]),
  ) / 1024;

const diskMibOf = (directory: string, isCounted: (name: string) => boolean): number =>
  orZero(() => {
    const paths = readdirSync(directory, { recursive: true, encoding: 'utf8' });
    const counted = paths.filter((path) => isCounted(basename(path)));
    return sum(counted.map((path) => orZero(() => statSync(join(directory, path)).blocks * 512)));
  }) / mib;

const medianOf = (values: readonly number[]): number =>
  values.toSorted((a, b) => a - b)[Math.floor(values.length / 2)] ?? 0;

export class ResourceSampler {
  readonly #nodes: Nodes;
  readonly #archive: string;
  readonly #series = new Map<string, number[]>();

  constructor(nodes: Nodes, archive: string) {
    this.#nodes = nodes;
    this.#archive = archive;
  }

  async poll(): Promise<void> {
    const nodes = this.#nodes;
    // The faults spare these processes, so they have the time to leak.
    const status = await nodes.status(0).catch(() => undefined);
    if (status !== undefined) {
      const { node, writer, api_servers } = status.processes;
      const pids = { node, writer: writer.pid, 'API server': api_servers.pids[0] ?? 0 };
      for (const [role, pid] of Object.entries(pids)) {
        this.#add(`${role} of n1, MiB`, residentMibOf(pid));
        this.#add(`${role} of n1, descriptors`, descriptorsOf(pid));
      }
    }
    const roots = nodes.all.map((index) => nodes.pidOf(index)).filter((pid) => pid !== 0);
    this.#add('all processes, MiB', memoryMiBOf(roots));
    this.#add('all processes, descriptors', sum(treeOf(roots).map(descriptorsOf)));
    const largest = (isCounted: (name: string) => boolean): number =>
      Math.max(...nodes.all.map((index) => diskMibOf(nodes.directoryOf(index), isCounted)));
    this.#add(
      growingSeries,
      largest((name) => name === 'state.sqlite'),
    );
    this.#add(
      'other files of a node, MiB',
      largest((name) => name !== 'state.sqlite'),
    );
    const archive = this.#archive;
    this.#add(
      'archived log, MiB',
      diskMibOf(archive, (name) => name.startsWith('stockade-log-')),
    );
    this.#add('backups', readdirSync(archive).filter((name) => name.endsWith('.json')).length);
  }

  /** The median of each series in each quarter of the run. */
  table(): string {
    return formatTable([
      ['MEDIAN BY QUARTER', '1', '2', '3', '4'],
      ...this.#quarters().map(([name, medians]) => [name, ...medians.map((one) => one.toFixed(1))]),
    ]);
  }

  /** The names of the series that are not flat. */
  leaks(): readonly string[] {
    return this.#quarters()
      .filter(([, [, second = 0, , last = 0]]) => last > second * (1 + growthMax) + noise)
      .map(([name]) => name)
      .filter((name) => name !== growingSeries);
  }

  #add(name: string, value: number): void {
    this.#series.set(name, [...(this.#series.get(name) ?? []), value]);
  }

  #quarters(): readonly (readonly [name: string, medians: readonly number[]])[] {
    return [...this.#series].map(([name, values]) => {
      const size = values.length / 4;
      return [name, [0, 1, 2, 3].map((at) => medianOf(values.slice(at * size, (at + 1) * size)))];
    });
  }
}

// Samples memory and file descriptors of all node processes. A leak shows as growth from one
// quarter of the run to the next.
import { readdirSync, readFileSync } from 'node:fs';
import { treeOf } from '../bench/process-tree.ts';

const pageBytes = 4096;
const mib = 1024 * 1024;

/** The role of a process within a node. */
export type ProcessKind = 'node' | 'writer' | 'api' | 'reader';

interface Sample {
  readonly atMs: number;
  readonly kind: ProcessKind;
  readonly residentMib: number;
  readonly descriptors: number;
}

const kindOf = (command: string): ProcessKind | undefined => {
  if (command.includes('writer-main')) return 'writer';
  if (command.includes('api-main')) return 'api';
  if (command.includes('reader-main')) return 'reader';
  return command.includes('main') && command.includes('run') ? 'node' : undefined;
};

/** Collects samples. */
export class ResourceSampler {
  readonly #samples: Sample[] = [];

  /** Samples these processes and their descendants. */
  poll(roots: readonly number[], atMs: number): void {
    for (const pid of treeOf(roots.filter((root) => root !== 0))) {
      try {
        const command = readFileSync(`/proc/${pid}/cmdline`, 'latin1').replaceAll('\0', ' ');
        const kind = kindOf(command);
        if (kind === undefined) continue;
        const pages = Number(readFileSync(`/proc/${pid}/statm`, 'latin1').split(' ')[1]);
        const descriptors = readdirSync(`/proc/${pid}/fd`).length;
        this.#samples.push({ atMs, kind, residentMib: (pages * pageBytes) / mib, descriptors });
      } catch {
        // The process exited during sampling.
      }
    }
  }

  /** A Markdown table of the median and maximum, by kind and quarter of the run. */
  table(): string {
    const last = Math.max(...this.#samples.map(({ atMs }) => atMs));
    const rows = (['node', 'writer', 'api', 'reader'] as const).map((kind) => {
      const kindSamples = this.#samples.filter((sample) => sample.kind === kind);
      const quarters = [0, 1, 2, 3].map((quarter) =>
        kindSamples.filter(({ atMs }) => Math.min(3, Math.floor((atMs / last) * 4)) === quarter),
      );
      const memory = quarters.map((samples) =>
        summarize(samples.map(({ residentMib }) => residentMib)),
      );
      const files = quarters.map((samples) =>
        summarize(samples.map((sample) => sample.descriptors)),
      );
      return `| ${kind} | ${memory.join(' | ')} | ${files.join(' | ')} |\n`;
    });
    const head = ['process', ...[1, 2, 3, 4].map((q) => `MiB ${q}/4`)];
    const headings = [...head, ...[1, 2, 3, 4].map((q) => `fds ${q}/4`)];
    return `| ${headings.join(' | ')} |\n|${'---|'.repeat(headings.length)}\n${rows.join('')}`;
  }
}

/** The rounded median and maximum, or a dash without samples. */
const summarize = (values: readonly number[]): string => {
  const sorted = [...values].sort((a, b) => a - b);
  const median = sorted[Math.floor(sorted.length / 2)];
  return median === undefined ? '-' : `${Math.round(median)}, ${Math.round(sorted.at(-1) ?? 0)}`;
};

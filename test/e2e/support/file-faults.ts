// Delays, hangs or fails the file calls of a program and its children. See file-faults.c.
import { execFileSync } from 'node:child_process';
import { existsSync, mkdtempSync, readFileSync, renameSync, writeFileSync } from 'node:fs';
import { constants } from 'node:os';
import { join } from 'node:path';

const callKinds = ['sync', 'write', 'read', 'lookup'] as const;

/** A `lookup` is any call that takes a name or reads metadata, such as open, stat and rename. */
export type CallKind = (typeof callKinds)[number];

/** Selects calls. */
export interface Calls {
  /** A prefix of absolute paths. `/dev/stderr` is standard error, be that a file or a pipe. */
  readonly path: string;
  /** All by default. */
  readonly kinds?: readonly CallKind[];
  /** Only reads and writes that begin in this range of bytes, without its end. */
  readonly offsets?: readonly [number, number];
}

/** A call that met a fault. */
export interface MatchedCall {
  /** For a main thread, this is the ID of its process. */
  readonly thread: number;
  readonly kind: string;
  readonly path: string;
}

export interface FileFault {
  /** The calls that have met this fault so far. */
  matches(): readonly MatchedCall[];
  /** Ends the fault. Calls that it delays continue at once. */
  heal(): void;
}

const unlimited = Number.MAX_SAFE_INTEGER;

/** The faults of one program, which outlast its restarts. The oldest that matches applies. */
export class FileFaults {
  /** Put these words before a command. It keeps the ID of the spawned process. */
  readonly wrapper: readonly string[];
  readonly #directory: string;
  readonly #rules = new Map<number, string>();
  #lastId = 0;

  /** Keeps its files in `parent`, which the caller removes. Needs `cc` and root. */
  constructor(parent: string) {
    const program = join(parent, 'file-faults');
    if (!existsSync(program))
      execFileSync('cc', ['-O1', '-o', program, join(import.meta.dirname, 'file-faults.c')]);
    this.#directory = mkdtempSync(`${program}-`);
    writeFileSync(join(this.#directory, 'matches'), '');
    this.wrapper = [program, this.#directory];
  }

  delay(calls: Calls, delayMs: number): FileFault {
    return this.#add(calls, delayMs, 0);
  }

  /** The calls do not return until the fault is healed. Their process can still be killed. */
  hang(calls: Calls): FileFault {
    return this.#add(calls, unlimited, 0);
  }

  fail(calls: Calls, error: keyof typeof constants.errno): FileFault {
    return this.#add(calls, 0, constants.errno[error]);
  }

  /** Only records the calls. */
  observe(calls: Calls): FileFault {
    return this.#add(calls, 0, 0);
  }

  /** Ends all faults. */
  heal(): void {
    this.#rules.clear();
    this.#publish();
  }

  #add(calls: Calls, delayMs: number, errno: number): FileFault {
    const { path, kinds = callKinds, offsets = [0, unlimited] } = calls;
    const id = ++this.#lastId;
    this.#rules.set(id, [id, kinds.join(), delayMs, errno, ...offsets, path].join(' '));
    this.#publish();
    return {
      matches: () => this.#matchesOf(id),
      heal: () => {
        this.#rules.delete(id);
        this.#publish();
      },
    };
  }

  #publish(): void {
    const path = join(this.#directory, 'rules');
    writeFileSync(`${path}.new`, [...this.#rules.values()].join('\n'));
    renameSync(`${path}.new`, path);
  }

  #matchesOf(id: number): readonly MatchedCall[] {
    const text = readFileSync(join(this.#directory, 'matches'), 'utf8');
    return [...text.matchAll(new RegExp(`^${id} (\\d+) (\\w+) (.*)\n`, 'gm'))].map(
      ([, thread, kind = '', path = '']) => ({ thread: Number(thread), kind, path }),
    );
  }
}

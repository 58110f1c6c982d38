// A front's part in group commit (docs/SQL.md): no read begins before the database file has what
// the node has applied. While reads come the gate stays open and costs nothing; it shuts when only
// writes do, and the next read waits for one COMMIT.
import type { BackendRefusal } from '#http/backend.ts';
import { awakeTimeout } from '#io/awake-timeout.ts';
import { unreadBatchesMax, visibleWaitMs } from '#limits.ts';
import { refusal } from '#node/reader-jobs.ts';

/** What a gate tells its node; see GroupCommits. */
export interface GateNode {
  beginReads(done: () => void): void;
  endReads(): void;
}

/** Who wants to read. */
export interface GatedRead {
  readonly requestId: string;
  /** What is there will do when the rest is overdue. */
  readonly mayBeStale: boolean;
}

/** Without a refusal the read may begin. */
type Passed = (refusal?: BackendRefusal) => void;

const behind = refusal(
  'not_ready',
  'the database of this node has not taken its last writes yet; try again, or read at level none',
);

/** See the head of this file. */
export class ReadGate {
  readonly #node: GateNode;
  #state: 'shut' | 'opening' | 'open' = 'shut';
  #isOverdue = false;
  /** Set from when the first read waits until the gate is open. */
  #stopClock: (() => void) | undefined;
  #isCatchingUp = true;
  #appliedIndex = 0;
  #unreadBatches = 0;
  #waiting: { readonly read: GatedRead; readonly passed: Passed }[] = [];

  constructor(node: GateNode) {
    this.#node = node;
    this.#open();
  }

  /** Whether a reader sees all that was applied. */
  get isOpen(): boolean {
    return this.#state === 'open' && !this.#isCatchingUp;
  }

  /** The node says how it stands; see CatchUp. */
  update(appliedIndex: number, isCatchingUp: boolean): void {
    if (appliedIndex > this.#appliedIndex) this.#unreadBatches += 1;
    this.#appliedIndex = appliedIndex;
    this.#isCatchingUp = isCatchingUp;
    this.#release();
    if (!this.isOpen || this.#unreadBatches < unreadBatchesMax) return;
    this.#state = 'shut';
    this.#node.endReads();
  }

  /** `passed` is called once, before this returns when the gate is open. */
  pass(read: GatedRead, passed: Passed): void {
    this.#unreadBatches = 0;
    if (this.isOpen) passed();
    else if (this.#isOverdue) passed(read.mayBeStale ? undefined : behind);
    else {
      this.#waiting.push({ read, passed });
      this.#stopClock ??= awakeTimeout(visibleWaitMs, () => {
        this.#isOverdue = true;
        this.#release();
      });
    }
    if (this.#state === 'shut') this.#open();
  }

  /** Ends what waits of a request; false: there is nothing. */
  cancel(requestId: string): boolean {
    const ended = this.#waiting.filter(({ read }) => read.requestId === requestId);
    this.#waiting = this.#waiting.filter(({ read }) => read.requestId !== requestId);
    for (const { passed } of ended) passed(refusal('killed', 'the request was ended'));
    return ended.length > 0;
  }

  #open(): void {
    this.#state = 'opening';
    this.#node.beginReads(() => {
      this.#state = 'open';
      this.#release();
    });
  }

  #release(): void {
    if (this.isOpen) {
      this.#stopClock?.();
      this.#stopClock = undefined;
      this.#isOverdue = false;
    } else if (!this.#isOverdue) return;
    for (const { read, passed } of this.#waiting.splice(0)) this.pass(read, passed);
  }
}

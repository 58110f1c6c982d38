// Merges V8 coverage of one source file across processes. Type stripping replaces types with
// spaces, so V8's offsets match the source.

/** V8's coverage of one script. A function's first range spans the whole function. */
export interface ScriptCoverage {
  readonly url: string;
  readonly functions: readonly {
    readonly ranges: readonly {
      readonly startOffset: number;
      readonly endOffset: number;
      readonly count: number;
    }[];
  }[];
}

/** A range of code that never ran. */
export interface UncoveredRange {
  readonly line: number;
  /** The code on one line, possibly truncated. */
  readonly code: string;
  /** Its first line without indentation, which identifies it in the list of exceptions. */
  readonly firstLine: string;
}

/** Longer ranges are truncated for display. */
const codeMax = 70;

/** Matches text with only comments, brackets and stripped types. */
const isEmpty = (code: string): boolean =>
  code.replaceAll(/\/\*[\s\S]*?\*\/|\/\/[^\n]*/g, '').replaceAll(/[\s{}();,]/g, '') === '';

/** Call `add` once for each process. */
export class CoveredText {
  readonly #text: string;
  readonly #wasRun: Uint8Array;

  constructor(text: string) {
    this.#text = text;
    this.#wasRun = new Uint8Array(text.length);
  }

  add({ functions }: ScriptCoverage): void {
    const run = new Uint8Array(this.#text.length);
    // Outer ranges come first, so the innermost one wins.
    const ranges = functions
      .flatMap((coverage) => coverage.ranges)
      .sort((a, b) => a.startOffset - b.startOffset || b.endOffset - a.endOffset);
    for (const { startOffset, endOffset, count } of ranges) {
      run.fill(count > 0 ? 1 : 0, startOffset, endOffset);
    }
    for (const [offset, flag] of run.entries()) if (flag === 1) this.#wasRun[offset] = 1;
  }

  /** The uncovered ranges in order, except those that the types make unreachable. */
  uncoveredRanges(): readonly UncoveredRange[] {
    const spans: UncoveredRange[] = [];
    for (let start = 0; start < this.#text.length;) {
      if (this.#wasRun[start] === 1) {
        start += 1;
        continue;
      }
      const next = this.#wasRun.indexOf(1, start);
      const end = next < 0 ? this.#text.length : next;
      const span = this.#text.slice(start, end);
      if (!isEmpty(span) && !span.includes('unreachable(')) {
        const indent = span.length - span.trimStart().length;
        const line = this.#text.slice(0, start + indent).split('\n').length;
        const firstLine = (this.#text.split('\n')[line - 1] ?? '').trim();
        const code = span.replaceAll(/\s+/g, ' ').trim();
        const excerpt = code.length > codeMax ? `${code.slice(0, codeMax)}...` : code;
        spans.push({ line, code: excerpt, firstLine });
      }
      start = end;
    }
    return spans;
  }
}

// Encodes and verifies the hash chain of the audit log (docs/internals/formats.md#audit-log).
//
// Each line holds its own hash and that of the previous line, so a changed, missing or inserted
// line is detected. Detecting truncation requires a line's number and hash from another source.
import { hash } from 'node:crypto';
import type { FileSystem } from '#base/io/file-system.ts';
import type { AuditEvent } from './audit-event.ts';

/** Version of the format. */
const auditVersion = 1;

/** The `prev` hash of the first line. */
const zeroHash = '0'.repeat(64);

/** The last line of a chain. */
export interface ChainHead {
  /** Number of the last line; 0 before the first. */
  readonly sequence: number;
  readonly hash: string;
}

/** The head before the first line. */
export const emptyHead: ChainHead = { sequence: 0, hash: zeroHash };

const hashPrefix = ',"hash":"';

/** Encodes the next line, including its newline, and returns the new head. */
export const encodeLine = (
  head: ChainHead,
  event: AuditEvent,
  origin: { readonly node: string; readonly time: string; readonly retainedFrom?: number },
): { readonly text: string; readonly head: ChainHead } => {
  const sequence = head.sequence + 1;
  const fields = { v: auditVersion, seq: sequence, ...origin, ...event, prev: head.hash };
  const body = JSON.stringify(fields).slice(0, -1);
  const lineHash = hash('sha256', body);
  return { text: `${body}${hashPrefix}${lineHash}"}\n`, head: { sequence, hash: lineHash } };
};

/** A parsed line: its position in the chain, or an error. */
export type ParsedLine =
  | {
      readonly kind: 'line';
      readonly head: ChainHead;
      readonly previous: string;
      readonly retainedFrom: number;
    }
  | { readonly kind: 'fault'; readonly reason: string };

const fault = (reason: string): ParsedLine => ({ kind: 'fault', reason });

/** Parses a line without its newline and checks its hash. */
export const parseLine = (text: string): ParsedLine => {
  const at = text.lastIndexOf(hashPrefix);
  if (at < 0) return fault('it is not an audit log line');
  const body = text.slice(0, at);
  const lineHash = text.slice(at + hashPrefix.length, -2);
  if (hash('sha256', body) !== lineHash || !text.endsWith('"}')) return fault('it was changed');
  const fields: unknown = JSON.parse(`${body}}`);
  if (typeof fields !== 'object' || fields === null) return fault('it is not an object');
  const { v, seq, prev, retainedFrom } = fields as Readonly<Record<string, unknown>>;
  if (v !== auditVersion) return fault(`it has the unsupported version ${String(v)}`);
  if (typeof seq !== 'number' || typeof prev !== 'string') return fault('it lacks seq or prev');
  return {
    kind: 'line',
    head: { sequence: seq, hash: lineHash },
    previous: prev,
    retainedFrom: typeof retainedFrom === 'number' ? retainedFrom : 1,
  };
};

/** The result of a verification. */
export interface AuditReport {
  readonly lines: number;
  /** The number of the oldest retained line. */
  readonly first: number;
  /** Earlier lines are missing, and rotation does not account for them. */
  readonly isBeginningCut: boolean;
  readonly head: ChainHead;
  /** The first fault, if any. */
  readonly fault:
    | { readonly file: string; readonly line: number; readonly reason: string }
    | undefined;
  /** Bytes of incomplete lines, left by crashes. */
  readonly tornBytes: number;
}

const chunkBytes = 1024 * 1024;
const lineBytesMax = 64 * 1024;

/** Yields the complete lines of a file and returns the number of bytes after them. */
function* readLines(path: string, files: FileSystem): Generator<string, number> {
  using file = files.open(path, 'read');
  let rest = Buffer.alloc(0);
  for (let at = 0; ;) {
    const chunk = Buffer.alloc(chunkBytes);
    const count = file.read(chunk, at);
    if (count === 0) return rest.length;
    at += count;
    let data = Buffer.concat([rest, chunk.subarray(0, count)]);
    for (let end = data.indexOf('\n'); end >= 0; end = data.indexOf('\n')) {
      yield data.subarray(0, end).toString('utf8');
      data = data.subarray(end + 1);
    }
    if (data.length > lineBytesMax) return data.length;
    rest = data;
  }
}

/**
 * Verifies the files from the oldest to the current one.
 *
 * @param expected a line that must be present with this hash
 */
export const verifyAudit = (
  paths: readonly string[],
  files: FileSystem,
  expected?: ChainHead,
): AuditReport => {
  let head: ChainHead = emptyHead;
  let [lines, first, tornBytes, retainedFrom] = [0, 0, 0, 1];
  let hasExpectedLine = expected === undefined;
  const faultReport = (file: string, line: number, reason: string): AuditReport => ({
    lines,
    first,
    head,
    tornBytes,
    isBeginningCut: false,
    fault: { file, line, reason },
  });
  for (const path of paths) {
    const fileLines = readLines(path, files);
    let line = 0;
    let next = fileLines.next();
    for (; next.done !== true; next = fileLines.next()) {
      line += 1;
      const parsed = parseLine(next.value);
      if (parsed.kind === 'fault') return faultReport(path, line, parsed.reason);
      const { sequence, hash } = parsed.head;
      if (lines === 0) first = sequence;
      const isLinked =
        lines === 0 ? sequence > 1 || parsed.previous === zeroHash : parsed.previous === head.hash;
      if (!isLinked || (lines > 0 && sequence !== head.sequence + 1)) {
        return faultReport(
          path,
          line,
          `expected line ${head.sequence + 1}, found line ${sequence}`,
        );
      }
      head = parsed.head;
      lines += 1;
      retainedFrom = Math.max(retainedFrom, parsed.retainedFrom);
      if (expected?.sequence !== sequence) continue;
      if (hash !== expected.hash)
        return faultReport(path, line, `line ${sequence} is not the expected one`);
      hasExpectedLine = true;
    }
    tornBytes += next.value;
  }
  if (!hasExpectedLine && expected !== undefined) {
    const last = paths.at(-1) ?? '';
    return faultReport(
      last,
      lines + 1,
      `line ${expected.sequence} is missing: the end was cut off`,
    );
  }
  return { lines, first, head, fault: undefined, tornBytes, isBeginningCut: first > retainedFrom };
};

// The body of an answer with results: rqlite's keys in rqlite's order, those that are empty left
// out. The elements of `results` come as bytes from reader or writer; they are not copied.
import { goJsonString, prettyParts } from '#http/go-json.ts';

const head = Buffer.from('{"results":[');
const plainEnd = Buffer.from(']}');

/** What stands beside the results. */
export interface BodyTail {
  /** Empty: left out. */
  readonly error: string;
  /** Undefined: left out. */
  readonly seconds: number | undefined;
  /** Of a queued write; undefined: left out. */
  readonly sequence?: bigint;
  /** 0: left out. */
  readonly raftIndex: number;
}

/** The whole body, in parts that follow each other. */
export const resultsBody = (
  json: Uint8Array,
  tail: BodyTail,
  pretty: boolean,
): readonly Buffer[] => {
  const error = tail.error === '' ? '' : `,"error":${goJsonString(tail.error)}`;
  const time = tail.seconds === undefined || tail.seconds === 0 ? '' : `,"time":${tail.seconds}`;
  const index = tail.raftIndex === 0 ? '' : `,"raft_index":${tail.raftIndex}`;
  const sequence = tail.sequence === undefined ? '' : `,"sequence_number":${tail.sequence}`;
  const more = `${error}${time}${sequence}${index}`;
  const parts = [
    head,
    Buffer.isBuffer(json) ? json : Buffer.from(json.buffer, json.byteOffset, json.byteLength),
    more === '' ? plainEnd : Buffer.from(`]${more}}`),
  ];
  return pretty ? prettyParts(parts) : parts;
};

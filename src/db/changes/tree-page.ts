// Parses SQLite's b-tree pages and records (https://sqlite.org/fileformat2.html). A WITHOUT ROWID
// table is an index b-tree, whose interior pages also hold rows.

import { invariant } from '#base/invariant.ts';
import type { SqlValue } from '#db/sqlite/connection.ts';
import { textFromBytes } from '#db/sqlite/json-text.ts';
import type { PageReader } from './page-versions.ts';

/** A row as stored in a page. */
export interface Cell {
  /** The rowid, or in a WITHOUT ROWID table a string that is unique within the tree. */
  readonly id: bigint | string;
  readonly payloadBytes: number;
  /** The part of the payload that is in the page. */
  readonly local: Buffer;
  /** The first overflow page; 0 if there is none. */
  readonly overflow: number;
}

/** The rowid of a row; undefined where there is none. */
export const rowidOf = ({ id }: Cell): bigint | undefined =>
  typeof id === 'bigint' ? id : undefined;

/** A page of a table's tree. */
export interface TreePage {
  readonly isLeaf: boolean;
  /** Empty for a leaf. */
  readonly children: readonly number[];
  /** The rows in this page. In a rowid table only leaves have any. */
  cells(): readonly Cell[];
  /** The cells that have overflow pages. Cheaper than filtering `cells()`. */
  overflowing(): readonly Cell[];
}

const interiorTable = 5;
const leafTable = 13;
const interiorIndex = 2;
const leafIndex = 10;
const kinds: ReadonlySet<number | undefined> = new Set([
  interiorTable,
  leafTable,
  interiorIndex,
  leafIndex,
]);
/** The first page begins with the header of the file. */
const headerAt = (pageNumber: number): number => (pageNumber === 1 ? 100 : 0);

/** Decodes a SQLite varint. */
export const varintAt = (bytes: Buffer, at: number): readonly [value: bigint, end: number] => {
  const first = bytes[at] ?? 0;
  if (first < 0x80) return [BigInt(first), at + 1];
  let value = 0n;
  for (let byte = 0; byte < 8; byte += 1) {
    const next = bytes[at + byte] ?? 0;
    value = (value << 7n) | BigInt(next & 0x7f);
    if (next < 0x80) return [value, at + byte + 1];
  }
  return [BigInt.asIntN(64, (value << 8n) | BigInt(bytes[at + 8] ?? 0)), at + 9];
};

/** The local part of the payload that starts at `from`. */
const payloadAt = (
  page: Buffer,
  from: number,
  payloadBytes: number,
  usableBytes: number,
  localMax: number,
): Omit<Cell, 'id'> => {
  if (payloadBytes <= localMax) {
    return { payloadBytes, local: page.subarray(from, from + payloadBytes), overflow: 0 };
  }
  const localMin = Math.floor(((usableBytes - 12) * 32) / 255) - 23;
  const localBytes = localMin + ((payloadBytes - localMin) % (usableBytes - 4));
  const end = from + (localBytes <= localMax ? localBytes : localMin);
  return { payloadBytes, local: page.subarray(from, end), overflow: page.readUInt32BE(end) };
};

const rowAt = (page: Buffer, at: number, usableBytes: number): Cell => {
  const [payload, rowidAt] = varintAt(page, at);
  const [id, from] = varintAt(page, rowidAt);
  return { id, ...payloadAt(page, from, Number(payload), usableBytes, usableBytes - 35) };
};

/** Keys and overflow pages are unique, so together they identify a cell. */
const keyedRowAt = (page: Buffer, at: number, usableBytes: number): Cell => {
  const [payload, from] = varintAt(page, at);
  const localMax = Math.floor(((usableBytes - 12) * 64) / 255) - 23;
  const cell = payloadAt(page, from, Number(payload), usableBytes, localMax);
  return { id: `${cell.overflow} ${cell.local.toString('latin1')}`, ...cell };
};

/** Whether a page holds rows: it is a leaf, or of a table WITHOUT ROWID. */
export const holdsRows = (page: Buffer, pageNumber: number): boolean =>
  page[headerAt(pageNumber)] !== interiorTable;

/**
 * Parses a b-tree page.
 *
 * @throws InvariantError for any other page
 */
export const readTreePage = (reader: PageReader, pageNumber: number): TreePage => {
  const page = reader.page(pageNumber);
  const header = headerAt(pageNumber);
  const kind = page[header];
  invariant(kinds.has(kind), 'the page is a b-tree page');
  const isLeaf = kind === leafTable || kind === leafIndex;
  const pointers = header + (isLeaf ? 8 : 12);
  const cellOffsets: number[] = [];
  for (let at = 0, count = page.readUInt16BE(header + 3); at < count; at += 1) {
    cellOffsets.push(page.readUInt16BE(pointers + 2 * at));
  }
  const children = isLeaf
    ? []
    : [...cellOffsets.map((offset) => page.readUInt32BE(offset)), page.readUInt32BE(header + 8)];
  // An interior cell starts with its child's page number.
  const starts = isLeaf
    ? cellOffsets
    : kind === interiorIndex
      ? cellOffsets.map((offset) => offset + 4)
      : [];
  const cellAt = (at: number): Cell =>
    (kind === leafTable ? rowAt : keyedRowAt)(page, at, reader.usableBytes);
  // A payload with a one-byte length never overflows a page of 1,024 bytes or more.
  const mayOverflow = (at: number): boolean => reader.usableBytes < 1024 || (page[at] ?? 0) >= 0x80;
  return {
    isLeaf,
    children,
    cells: () => starts.map(cellAt),
    overflowing: () =>
      starts
        .filter(mayOverflow)
        .map(cellAt)
        .filter(({ overflow }) => overflow !== 0),
  };
};

/** The pages that hold the rest of a row. */
export const overflowPages = (reader: PageReader, cell: Cell): readonly number[] => {
  const pages: number[] = [];
  const perPage = reader.usableBytes - 4;
  let rest = cell.payloadBytes - cell.local.length;
  for (let next = cell.overflow; next !== 0 && rest > 0; rest -= perPage) {
    pages.push(next);
    next = reader.page(next).readUInt32BE(0);
  }
  return pages;
};

/** A row's whole payload. */
export const readPayload = (reader: PageReader, cell: Cell): Buffer => {
  if (cell.overflow === 0) return cell.local;
  const parts: Buffer[] = [cell.local];
  let rest = cell.payloadBytes - cell.local.length;
  for (const pageNumber of overflowPages(reader, cell)) {
    const page = reader.page(pageNumber);
    parts.push(page.subarray(4, 4 + Math.min(rest, reader.usableBytes - 4)));
    rest -= reader.usableBytes - 4;
  }
  return Buffer.concat(parts);
};

/** Walks a tree in preorder, skipping the subtrees for which `skip` is true. */
export function* walkTree(
  reader: PageReader,
  root: number,
  skip: (pageNumber: number) => boolean = () => false,
): Generator<readonly [number: number, page: TreePage]> {
  const stack = [root];
  for (let pageNumber = stack.pop(); pageNumber !== undefined; pageNumber = stack.pop()) {
    if (skip(pageNumber)) continue;
    const page = readTreePage(reader, pageNumber);
    yield [pageNumber, page];
    stack.push(...page.children.toReversed());
  }
}

export type TextDecoding = (bytes: Buffer) => string;

const integerBytes = [0, 1, 2, 3, 4, 6, 8];

const integerAt = (bytes: Buffer, at: number, length: number): bigint => {
  if (length === 8) return bytes.readBigInt64BE(at);
  return BigInt(bytes.readIntBE(at, length));
};

/** The value of a serial type, and how many bytes it took. */
const valueAt = (
  bytes: Buffer,
  at: number,
  type: number,
  decodeText: TextDecoding,
): readonly [SqlValue, number] => {
  if (type === 0) return [null, 0];
  if (type === 8 || type === 9) return [BigInt(type - 8), 0];
  if (type === 7) return [bytes.readDoubleBE(at), 8];
  const length = integerBytes[type];
  if (length !== undefined) return [integerAt(bytes, at, length), length];
  const size = Math.floor((type - 12) / 2);
  const content = bytes.subarray(at, at + size);
  return [type % 2 === 0 ? content : decodeText(content), size];
};

/** The values that a record holds: integers as bigint, reals as number. */
export const decodeRecord = (
  payload: Buffer,
  decodeText: TextDecoding = textFromBytes,
): readonly SqlValue[] => {
  const [headerBytes, first] = varintAt(payload, 0);
  const values: SqlValue[] = [];
  let content = Number(headerBytes);
  for (let at = first; at < Number(headerBytes);) {
    const [type, end] = varintAt(payload, at);
    const [value, length] = valueAt(payload, content, Number(type), decodeText);
    values.push(value);
    content += length;
    at = end;
  }
  return values;
};

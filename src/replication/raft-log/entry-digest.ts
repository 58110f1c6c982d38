// A digest for comparing log entries between nodes.
import { createHash } from 'node:crypto';
import type { Entry, EntryKind } from '#raft/types.ts';

const kindCodes: Readonly<Record<EntryKind, number>> = { command: 0, configuration: 1, barrier: 2 };

/** SHA-256 over index, term, kind and data; hexadecimal. */
export const entryDigest = ({ index, term, kind, data }: Entry): string => {
  const header = Buffer.alloc(17);
  header.writeBigUInt64LE(BigInt(index), 0);
  header.writeBigUInt64LE(BigInt(term), 8);
  header.writeUInt8(kindCodes[kind], 16);
  return createHash('sha256').update(header).update(data).digest('hex');
};

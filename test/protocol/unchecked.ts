// Encodes messages from the .proto files with the library alone, so that tests can make invalid
// ones.
import { join } from 'node:path';
import protobuf from 'protobufjs';

/** A bigint in `fields` may have any 64-bit value. */
export const encodeUnchecked = (file: string, name: string, fields: object): Buffer => {
  const path = join(import.meta.dirname, '../../src/protocol', `${file}.proto`);
  const type = protobuf.loadSync(path).lookupType(name);
  return Buffer.from(type.encode(type.fromObject(withDecimals(fields))).finish());
};

const withDecimals = (fields: object): object =>
  Object.fromEntries(
    Object.entries(fields).map(([name, value]: [string, unknown]) => {
      if (Array.isArray(value)) return [name, value.map(withDecimals)];
      return [name, typeof value === 'bigint' ? String(value) : value];
    }),
  );

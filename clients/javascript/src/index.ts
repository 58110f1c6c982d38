// What the package exports.

export { type Connection, connection } from './connection.ts';
export { withExtendedCodes } from './extended-codes.ts';
export type { ConnectionEvent, ConnectionOptions } from './options.ts';
export { retrying } from './retrying.ts';

// The kinds of command that a log entry can hold. Code that depends on the kind uses a switch that
// ends in `unreachable`, or a `Record`, so that a new kind does not compile until each has a case.
// See docs/internals/extending.md.
import { formatOf, formatVersion } from './protobuf.ts';

const commandKinds = ['sql', 'load-step', 'maintenance'] as const;

export type CommandKind = (typeof commandKinds)[number];

/** The number in field 1 of each kind's message. It is stored, so it never changes. */
export const commandFormats: Readonly<Record<CommandKind, number>> = {
  sql: formatVersion,
  'load-step': 3,
  maintenance: 5,
};

const kindsByFormat: ReadonlyMap<number | undefined, CommandKind> = new Map(
  commandKinds.map((kind) => [commandFormats[kind], kind]),
);

/**
 * The kind of an encoded command, which is neither decoded nor checked. Bytes that start with none
 * of the formats are left to `decodeCommand`, which refuses every format but that of SQL.
 */
export const commandKindOf = (command: Uint8Array): CommandKind =>
  kindsByFormat.get(formatOf(command)) ?? 'sql';

/**
 * Whether the leader executes a command before it proposes it, so that the entry records an
 * `Execution`. A command that cannot be rolled back runs only when its entry is committed.
 */
export const executedFirst: Readonly<Record<CommandKind, boolean>> = {
  sql: true,
  'load-step': false,
  maintenance: false,
};

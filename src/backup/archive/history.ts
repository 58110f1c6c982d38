// Describes the writes in archived log entries.

import { unreachable } from '#base/invariant.ts';
import { quoteString } from '#db/sql/names.ts';
import { chainOf } from '#db/storage/outcome-chain.ts';
import type { Command, Value, WriteOrigin } from '#protocol/command.ts';
import { decodeCommand } from '#protocol/command-codec.ts';
import { type CommandKind, commandKindOf } from '#protocol/command-kind.ts';
import { decodeLoadStep } from '#protocol/load-step.ts';
import {
  decodeMaintenance,
  decodeMaintenanceSender,
  sqliteSwitchIn,
} from '#protocol/maintenance-codec.ts';
import type { Outcome } from '#protocol/outcome.ts';
import { decodeProposal } from '#protocol/proposal.ts';
import type { Entry } from '#raft/types.ts';

/** A statement as it was sent, whether or not it succeeded. */
export interface ArchivedStatement extends WriteOrigin {
  readonly sql: string;
  readonly positional: readonly Value[];
  readonly named: readonly (readonly [string, Value])[];
}

/** A request, or a whole interactive transaction. */
export interface ArchivedWrite {
  readonly kind: CommandKind;
  readonly index: number;
  /** The leader's clock, in milliseconds since the Unix epoch. */
  readonly timeMs: number;
  /** Empty for the cluster's own maintenance. */
  readonly user: string;
  readonly requestId: string;
  readonly statements: readonly ArchivedStatement[];
}

/** The digests of entries that ran nothing, because they repeat a request or only look one up. */
const skippedDigests = (['repeated', 'key-reused', 'conflict'] satisfies Outcome['kind'][]).map(
  (kind) => chainOf(kind).digest(),
);

/** Undefined if the entry is not a write. @throws CodedError `bad_request` if it is malformed */
export const writeIn = (entry: Entry): ArchivedWrite | undefined => {
  if (entry.kind !== 'command') return undefined;
  const { index, data } = entry;
  const { timeMs, command: bytes, execution } = decodeProposal(data);
  if (execution && skippedDigests.some((digest) => digest.equals(execution.digest)))
    return undefined;
  const only = (sql: string, { credentialId, clientAddress }: WriteOrigin = {}) => [
    { sql, positional: [], named: [], credentialId, clientAddress },
  ];
  const kind = commandKindOf(bytes);
  switch (kind) {
    case 'sql': {
      const command = decodeCommand(bytes);
      const steps = command.interactive?.steps?.map(decodeCommand) ?? [command];
      const { user, requestId } = command;
      return { kind, index, timeMs, user, requestId, statements: steps.flatMap(statementsOf) };
    }
    case 'load-step': {
      const step = decodeLoadStep(bytes);
      if (step.kind !== 'database') return undefined;
      const statements = only(`-- a load of ${step.bytes} bytes replaces the database`, step);
      return { kind, index, timeMs, user: step.user, requestId: step.requestId, statements };
    }
    case 'maintenance': {
      if (sqliteSwitchIn(bytes) !== undefined) return undefined;
      const { user, requestId, ...origin } = decodeMaintenanceSender(bytes);
      const statements = only(decodeMaintenance(bytes) === 'vacuum' ? 'VACUUM' : 'ANALYZE', origin);
      return { kind, index, timeMs, user, requestId, statements };
    }
    default:
      return unreachable(kind);
  }
};

const statementsOf = ({
  texts,
  statements,
  credentialId,
  clientAddress,
}: Command): readonly ArchivedStatement[] =>
  statements.map(({ text, positional, named }) => ({
    sql: texts[text] ?? '',
    positional,
    named,
    credentialId,
    clientAddress,
  }));

/** A parameter as an SQL literal, for people. */
export const describeValue = (value: Value): string => {
  if (typeof value === 'string') return quoteString(value);
  if (value instanceof Uint8Array) return `x'${Buffer.from(value).toString('hex')}'`;
  if (typeof value !== 'number') return String(value).toUpperCase();
  if (!Number.isFinite(value)) return value > 0 ? '9e999' : '-9e999';
  return /^-?\d+$/.test(String(value)) ? `${value}.0` : String(value);
};

// Describes the writes in archived log entries.
import type { Command, Value } from '#protocol/command.ts';
import { decodeCommand } from '#protocol/command-codec.ts';
import { decodeLoadStep, isLoadStep } from '#protocol/load-step.ts';
import { decodeMaintenance, isMaintenance } from '#protocol/maintenance-codec.ts';
import { decodeProposal } from '#protocol/proposal.ts';
import type { Entry } from '#raft/types.ts';

/** A statement as it was sent, whether or not it succeeded. */
export interface ArchivedStatement {
  readonly sql: string;
  readonly positional: readonly Value[];
  readonly named: readonly (readonly [string, Value])[];
}

/** A request, or a whole interactive transaction. */
export interface ArchivedWrite {
  readonly index: number;
  /** The leader's clock, in milliseconds since the Unix epoch. */
  readonly timeMs: number;
  /** Empty for the cluster's own maintenance. */
  readonly user: string;
  readonly requestId: string;
  readonly statements: readonly ArchivedStatement[];
}

/** Undefined if the entry is not a write. @throws CodedError `bad_request` if it is malformed */
export const writeIn = ({ index, kind, data }: Entry): ArchivedWrite | undefined => {
  if (kind !== 'command') return undefined;
  const { timeMs, command: bytes } = decodeProposal(data);
  const only = (sql: string) => [{ sql, positional: [], named: [] }];
  if (isMaintenance(bytes)) {
    const statements = only(decodeMaintenance(bytes) === 'vacuum' ? 'VACUUM' : 'ANALYZE');
    return { index, timeMs, user: '', requestId: '', statements };
  }
  if (isLoadStep(bytes)) {
    const step = decodeLoadStep(bytes);
    if (step.kind !== 'database') return undefined;
    const statements = only(`-- a load of ${step.bytes} bytes replaces the database`);
    return { index, timeMs, user: step.user, requestId: step.requestId, statements };
  }
  const command = decodeCommand(bytes);
  const steps = command.interactive?.steps?.map(decodeCommand) ?? [command];
  const { user, requestId } = command;
  return { index, timeMs, user, requestId, statements: steps.flatMap(statementsOf) };
};

const statementsOf = ({ texts, statements }: Command): readonly ArchivedStatement[] =>
  statements.map(({ text, positional, named }) => ({ sql: texts[text] ?? '', positional, named }));

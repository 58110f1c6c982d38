// What takes the place of an entry that no writer can finish: same place, time, seed and user.
import type { Command } from '#protocol/command.ts';
import { decodeCommand, encodeCommand } from '#protocol/command-codec.ts';
import { decodeLoadStep, encodeLoadStep, isLoadStep } from '#protocol/load-step.ts';
import { isMaintenance } from '#protocol/maintenance-codec.ts';
import { decodeProposal, encodeProposal } from '#protocol/proposal.ts';
import type { Entry } from '#raft/entry.ts';
import { recordedError } from '#sql/statement-text.ts';

const nothing = recordedError('an operator neutralized this entry: nothing of it was applied');

const onlyAnError = (of: Pick<Command, 'schemaIndex' | 'user' | 'requestId'>): Buffer =>
  encodeCommand({
    ...{ schemaIndex: of.schemaIndex, user: of.user, requestId: of.requestId },
    ...{ transaction: false, changesSchema: false },
    texts: [nothing],
    statements: [{ text: 0, positional: [], named: [] }],
  });

const neutralOf = (bytes: Uint8Array): Uint8Array => {
  if (isMaintenance(bytes)) return onlyAnError({ schemaIndex: 0, user: '', requestId: '' });
  if (isLoadStep(bytes)) {
    // Its chunks go with it.
    const { load, user, requestId } = decodeLoadStep(bytes);
    return encodeLoadStep({ kind: 'abandon', load, user, requestId });
  }
  return onlyAnError(decodeCommand(bytes));
};

/** The neutral form of an entry of the kind `command`. */
export const neutralEntry = (entry: Entry): Entry => {
  const { timeMs, seed, command } = decodeProposal(entry.data);
  return { ...entry, data: encodeProposal({ timeMs, seed, command: neutralOf(command) }) };
};

export const isNeutral = (entry: Entry): boolean =>
  Buffer.compare(neutralEntry(entry).data, entry.data) === 0;

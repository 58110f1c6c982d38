// What takes the place of an entry that no writer can finish: same place, time, seed and user.
import type { Command } from '#command/command.ts';
import { decodeCommand, encodeCommand } from '#command/command-codec.ts';
import { decodeLoadStep, encodeLoadStep, isLoadStep } from '#command/load-step-codec.ts';
import { isMaintenance } from '#command/maintenance-codec.ts';
import { decodeProposal, encodeProposal } from '#command/proposal-codec.ts';
import { recordedError, takeApart } from '#db/statement-text.ts';
import type { Entry } from '#raft/entry.ts';

const nothing = recordedError('an operator neutralized this entry: nothing of it was applied');

const onlyAnError = (of: Pick<Command, 'schemaIndex' | 'user' | 'requestId'>): Buffer =>
  encodeCommand({
    ...{ schemaIndex: of.schemaIndex, user: of.user, requestId: of.requestId },
    ...{ transaction: false, changesSchema: false },
    texts: [nothing],
    statements: [{ text: 0, positional: [], named: [] }],
  });

const neutralOf = (bytes: Uint8Array, kept: number): Uint8Array => {
  if (isMaintenance(bytes)) return onlyAnError({ schemaIndex: 0, user: '', requestId: '' });
  if (isLoadStep(bytes)) {
    // Its pieces go with it.
    const { load, user, requestId } = decodeLoadStep(bytes);
    return encodeLoadStep({ kind: 'abandon', load, user, requestId });
  }
  const command = decodeCommand(bytes);
  return kept === 0 ? onlyAnError(command) : encodeCommand({ ...command, cutAt: kept });
};

/**
 * The neutral form of an entry of the kind `command`.
 *
 * @param kept how many of its statements stay, because a database has them committed
 */
export const neutralEntry = (entry: Entry, kept: number): Entry => {
  const proposal = decodeProposal(entry.data);
  const command = neutralOf(proposal.command, kept);
  return { ...entry, data: encodeProposal({ ...proposal, command }) };
};

/** What an entry was before it was cut; only for one that has kept 1 statement or more. */
export const uncutEntry = (entry: Entry): Entry => {
  const proposal = decodeProposal(entry.data);
  const { cutAt: _, ...whole } = decodeCommand(proposal.command);
  return { ...entry, data: encodeProposal({ ...proposal, command: encodeCommand(whole) }) };
};

/** How many statements a neutral entry has kept; undefined for any other entry. */
export const keptBy = (entry: Entry): number | undefined => {
  const { command } = decodeProposal(entry.data);
  if (isMaintenance(command)) return undefined;
  if (isLoadStep(command)) return decodeLoadStep(command).kind === 'abandon' ? 0 : undefined;
  const { texts, cutAt } = decodeCommand(command);
  return texts.length === 1 && texts[0] === nothing ? 0 : cutAt;
};

/** How many statements a writer may have committed of it: all but one, without `transaction`. */
export const keptMax = (entry: Entry): number => {
  const { command } = decodeProposal(entry.data);
  if (isMaintenance(command) || isLoadStep(command)) return 0;
  const { transaction, texts, statements } = decodeCommand(command);
  if (transaction) return 0;
  const counts = texts.map((text) => (text === '' ? 0 : takeApart(text).pieces.length || 1));
  return Math.max(0, statements.reduce((sum, { text }) => sum + (counts[text] ?? 0), 0) - 1);
};

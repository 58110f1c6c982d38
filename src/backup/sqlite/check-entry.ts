// The writer trusts that an entry's SQL was authorized, but anyone who can write to the store can
// add one. A connection has every function of an extension, listed or not.

import { CodedError } from '#base/errors.ts';
import { unreachable } from '#base/invariant.ts';
import { operatorExtensions } from '#base/io/extension-list.ts';
import { refuseUnlistedNames } from '#db/authorizer/extension-rules.ts';
import { parseText } from '#db/sql/statement-text.ts';
import { decodeCommand } from '#protocol/command-codec.ts';
import { commandKindOf } from '#protocol/command-kind.ts';
import { decodeProposal } from '#protocol/proposal.ts';
import type { Entry } from '#raft/types.ts';

/**
 * Refuses an archived entry that may use what `db.extensions` does not list. The writer itself
 * checks the file of a load.
 *
 * @throws CodedError `backup_invalid`
 */
export const checkEntry = ({ index, kind, data }: Entry): void => {
  if (kind !== 'command' || operatorExtensions().length === 0) return;
  const texts = sqlTextsIn(decodeProposal(data).command);
  for (const { text } of texts.flatMap((whole) => parseText(whole).statements)) {
    const refusal = refuseUnlistedNames(text);
    if (refusal === undefined) continue;
    throw new CodedError('backup_invalid', `entry ${index} is refused: ${refusal.reason}`, {
      hint: `It may be forged: restore with --before ${index}. If the cluster did run it, list the name for this restore.`,
    });
  }
};

const sqlTextsIn = (bytes: Uint8Array): readonly string[] => {
  const kind = commandKindOf(bytes);
  switch (kind) {
    case 'sql': {
      const command = decodeCommand(bytes);
      const steps = command.interactive?.steps?.map(decodeCommand) ?? [command];
      return steps.flatMap((step) => step.texts);
    }
    case 'load-step':
    case 'maintenance':
      return [];
    default:
      return unreachable(kind);
  }
};

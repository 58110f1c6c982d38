// Identifies SQL that is blocked after a kill. It leaves out the request's ID, which differs in
// each retry. It includes the values, so that the SQL can be resent for a smaller range of rows.

import { createHash, type Hash } from 'node:crypto';
import { decodeCommandHeader } from '#protocol/command-codec.ts';
import { commandKindOf } from '#protocol/command-kind.ts';
import type { WriterRequest } from './writer-requests.ts';

/** That of a concurrent transaction covers all that the writer has to run for it. */
export const fingerprintOf = (request: WriterRequest): string => {
  const hash = createHash('sha256');
  if (request.kind === 'write') addCommand(hash, request.command);
  else if (request.kind !== 'begin') {
    for (const { command } of request.transaction.replayed) addCommand(hash, command);
    if (request.kind === 'step') addCommand(hash, request.step.command);
  }
  return hash.digest('base64');
};

const addCommand = (hash: Hash, command: Uint8Array): void => {
  if (commandKindOf(command) !== 'sql') {
    hash.update(command);
    return;
  }
  try {
    const { encodedStatements, transaction, changesSchema, user } = decodeCommandHeader(command);
    hash.update(JSON.stringify([transaction, changesSchema, user])).update(encodedStatements);
  } catch {
    // Only the writer refuses a malformed command. Here, all of its bytes count.
    hash.update(command);
  }
};

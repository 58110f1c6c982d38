// What a node of 2.0 says only in words, where later releases also send a typed field. This is the
// one place that reads the wording of our own messages. Delete it when 2.0 is refused as a peer,
// together with the shell's `singleAttemptSender`.
//
// 2.0 reads the same words in what it receives, so they must not change until then either.
import type { Condition } from '#base/errors.ts';
import type { NodeName } from '#base/identity/names.ts';
import { type RefusalCode, refusalCodes } from './peer-refusal.ts';

/** `ForwardReply.condition`, from the error of a request or the message of its refusal. */
export const conditionFromWords = (message: string): Condition | undefined => {
  if (message.endsWith('FOREIGN KEY constraint failed')) return 'foreign-key';
  const wasRolledBack =
    message === 'the request failed when it was first sent; nothing was applied';
  return wasRolledBack ? 'rolled-back' : undefined;
};

/** `ForwardReply.reason`, from the message of a refusal. */
export const reasonFromWords = (message: string): string | undefined =>
  /^(.*); whether [a-z ]{1,20} applied is not known$/s.exec(message)?.[1];

/** `isDamaged` in the reply to `collectCheck`, from its reason. */
export const isDamagedFromWords = (reason: string): boolean =>
  /\(SQLITE_(?:CORRUPT|NOTADB|IOERR_SHORT_READ)\)/.test(reason);

/** How the refusal of a node that is no longer a member begins. */
export const removalWords = (code: RefusalCode, name: NodeName): string =>
  code === 'removed_from_cluster'
    ? `${code}: ${name} was removed from this cluster`
    : `${code}: this cluster was recovered without ${name}`;

/** `Refusal.code`, from the reason that the node `self` was given. */
export const refusalCodeFromWords = (reason: string, self: NodeName): RefusalCode | undefined =>
  refusalCodes.find((code) => reason.split(';')[0] === removalWords(code, self));

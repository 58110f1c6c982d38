// What an API server reports after it was given new users.
import * as Type from 'typebox';
import { errorCode, fields, kinds, text, texts } from '#base/json/message-shape.ts';
import { count } from '#base/json/shapes.ts';

export const reloadSchema = fields({
  added: texts,
  removed: texts,
  changed: texts,
  /** IDs of the new tokens and signers, and of the removed ones. */
  issued: texts,
  revoked: texts,
  /** Users whose password was changed or removed. */
  newPasswords: texts,
  /** Users whose permissions, rules or limits differ. New or revoked credentials do not count. */
  newRights: texts,
  /** IDs of the tokens that have another secret, other permissions or an earlier expiry. */
  editedTokens: texts,
  /** New permissions, as `name+permission`. */
  granted: texts,
});

export const usersReplySchema = kinds([
  fields({ kind: Type.Literal('reloaded'), reload: reloadSchema, cutOff: count() }),
  fields({ kind: Type.Literal('kept'), code: errorCode, message: text }),
]);

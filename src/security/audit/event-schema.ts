// The fields of an audit event. An API server may send no others.
import * as Type from 'typebox';
import { fields, text } from '#base/json/message-shape.ts';
import { count } from '#base/json/shapes.ts';

export const auditEventSchema = fields({
  /**
   * - `denied`, `login`: the result of authentication or of a permission check.
   * - `administration`, `administered`: before and after an administrative action.
   * - `users`: the auth file was reloaded.
   * - `start`, `stop`: the node started or stopped.
   * - `lost`: events were dropped.
   * - `forwarded`: another node forwarded a user's write.
   * - `read`: a statement of a user with the rule `audit_reads`.
   */
  event: Type.Enum([
    'denied',
    'login',
    'forwarded',
    'administration',
    'administered',
    'users',
    'start',
    'stop',
    'lost',
    'read',
  ]),
  /** ISO 8601. Defaults to the time of writing. */
  time: Type.Optional(text),
  requestId: Type.Optional(text),
  /** An existing user. Without `by`, the client only claimed to be this user. */
  user: Type.Optional(text),
  /** `password`, `token ID`, `jwt SIGNER SUBJECT`, `certificate SERIAL`, `socket` or `nothing`. */
  by: Type.Optional(text),
  /** The ID or serial in `by`, or that of a token which was rejected or forwarded. */
  token: Type.Optional(text),
  /** The client's address. */
  address: Type.Optional(text),
  /** Method and path of a request, or the name of a command. */
  action: Type.Optional(text),
  /** Code of the error. */
  code: Type.Optional(text),
  status: Type.Optional(count()),
  detail: Type.Optional(text),
  /** Of a read: its tables, separated by commas, and its SQL with `?` for each value. */
  tables: Type.Optional(text),
  sql: Type.Optional(text),
  /** The number of similar events since the last such line. */
  repeated: Type.Optional(count()),
});

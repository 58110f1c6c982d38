// What a member reports about itself for the view of the whole cluster. All of it is bounded, and
// the sender truncates to these bounds.
import * as Type from 'typebox';
import { cancelScopes, requestStates, transactionStates } from '#base/json/cluster-overview.ts';
import { count } from '#base/json/shapes.ts';
import { forwardKinds } from '#protocol/forward.ts';

export const reportedQueriesMax = 500;
export const nameCharactersMax = 256;
export const messageCharactersMax = 2000;

const name = Type.String({ maxLength: nameCharactersMax });
const message = Type.String({ maxLength: messageCharactersMax });
/** Milliseconds since 1970, within the range of a Date. */
const timeMs = Type.Number({ minimum: 0, maximum: 8.64e15 });

export const overviewSchema = Type.Object({
  alarms: Type.Array(Type.Object({ name, message, sinceMs: timeMs }), { maxItems: 100 }),
  /** Absent unless the member has a schedule. It knows of backups from its time as the leader. */
  backups: Type.Optional(
    Type.Object({
      newestMs: Type.Optional(timeMs),
      failure: Type.Optional(Type.Object({ message, atMs: timeMs })),
    }),
  ),
  queries: Type.Array(
    Type.Object({
      id: name,
      user: name,
      address: name,
      kind: Type.Enum(forwardKinds),
      state: Type.Enum(requestStates),
      /** Replaces `state` for an open transaction. */
      transactionState: Type.Optional(Type.Enum(transactionStates)),
      text: message,
      statements: count(),
      acknowledged_writes: Type.Optional(count()),
      cancels: Type.Optional(Type.Enum(cancelScopes)),
      concurrent: Type.Optional(Type.Boolean()),
      ms: count(),
    }),
    { maxItems: reportedQueriesMax },
  ),
});

export type MemberOverview = Type.Static<typeof overviewSchema>;

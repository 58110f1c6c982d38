// The body of `GET /cluster`, for the node, the API server and the console.
import * as Type from 'typebox';
import { closedObject, count, nullable } from './shapes.ts';

/** A member refuses a peer's report with any other state, so a new one needs a field of its own. */
export const requestStates = [
  'waiting',
  'authorizing',
  'reading',
  'executing',
  'proposed',
  'forwarded',
  'sending',
] as const;

/** An open transaction: during one of its steps, and between them. */
export const transactionStates = ['in transaction', 'idle in transaction'] as const;

export type TransactionState = (typeof transactionStates)[number];

export const queryStates = [...requestStates, ...transactionStates] as const;

/**
 * What cancelling a request prevents or undoes. A libSQL request commits as it goes, so it has
 * `all so far` until its first commit, and `the rest` from then on.
 */
export const cancelScopes = ['all', 'all so far', 'the rest', 'its transaction'] as const;

export type CancelScope = (typeof cancelScopes)[number];

/** The members of a running request, or of an open transaction. */
export const listedQueryFields = {
  id: Type.String(),
  user: Type.String(),
  address: Type.String(),
  kind: Type.String(),
  text: Type.String({ description: "A request's first statement, or a transaction's last." }),
  statements: count(),
  acknowledged_writes: Type.Optional(
    count({ description: 'Queued writes whose clients were told of success.' }),
  ),
  cancels: Type.Optional(
    Type.Enum(cancelScopes, {
      description: 'What cancelling the request prevents or undoes. Absent if that is not known.',
    }),
  ),
  concurrent: Type.Optional(
    Type.Boolean({ description: 'An open transaction that does not hold the writer.' }),
  ),
  ms: count(),
  state: Type.Enum(queryStates),
};

const node = Type.String({ description: 'The member that reported it.' });
const time = Type.String({ description: 'RFC 3339.' });

export const clusterOverviewBody = closedObject(
  {
    members: Type.Array(
      closedObject({
        id: Type.String(),
        lag_entries: Type.Optional(
          count({ description: 'Entries to apply to reach the most advanced voter, if known.' }),
        ),
        applying_seconds: Type.Optional(
          count({ description: 'The time spent on the next of them, if at least a second.' }),
        ),
      }),
    ),
    alarms: Type.Array(
      closedObject({
        node,
        name: Type.String(),
        message: Type.String(),
        severity: Type.Enum(['page', 'ticket']),
        action: Type.String({ description: 'What to do.' }),
        since: time,
      }),
      { description: 'The worst first.' },
    ),
    backups: nullable(
      closedObject(
        {
          newest: nullable(time),
          last_failure: nullable(closedObject({ node, error: Type.String(), at: time })),
        },
        { description: 'Null if no voter that responded has a schedule.' },
      ),
    ),
    queries: Type.Array(closedObject({ node, ...listedQueryFields })),
    unanswered: Type.Array(Type.String(), {
      description: 'The members whose alarms, backups and requests are missing.',
    }),
    read_replica: Type.Boolean({
      description: 'This node is a read replica, to which other members report only their lag.',
    }),
  },
  { description: 'What the members that responded have reported.' },
);

export type ClusterOverview = Type.Static<typeof clusterOverviewBody>;

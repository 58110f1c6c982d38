// The running requests of all members, and the question before one is ended.
import { useState } from 'preact/hooks';
import type { CancelScope, ClusterOverview } from '#base/json/cluster-overview.ts';
import { may, request } from '#console/api/session.ts';
import { Badge, Button, Card, Code, List, Notice, Question } from '#console/widgets/basics.tsx';
import { formatDuration, plural } from '#console/widgets/format.ts';
import { messageOf } from '#console/widgets/load.ts';

type RunningRequest = ClusterOverview['queries'][number];

const isTransaction = ({ state }: RunningRequest): boolean => state.endsWith('in transaction');

/** A transaction is listed with its last statement, and a request with its first. */
const positionOf = (query: RunningRequest): string => (isTransaction(query) ? 'last' : 'first');

const keyOf = ({ node, id }: RunningRequest): string => `${node} ${id}`;

/** A forwarded request is listed as such only while the member that runs it does not report it. */
const obstaclesByState: Partial<Record<RunningRequest['state'], string>> = {
  proposed: 'In the log; cannot be ended',
  forwarded: 'At another member',
};

const keptByScope: Partial<Record<CancelScope | '', string>> = {
  'all so far': 'It has committed nothing so far, but what it commits before it ends stays.',
  'the rest': 'It has already committed writes, and these stay.',
};

/** What ending it does. The request goes on meanwhile, so this must hold after further steps. */
const promiseOf = (query: RunningRequest): string => {
  if (isTransaction(query)) {
    const note = query.concurrent
      ? ' It is concurrent, so it blocks no other write between its statements.'
      : '';
    return `The whole transaction is rolled back, and its client gets an error.${note}`;
  }
  if (query.cancels === 'all') return 'Nothing of it is applied, and its client gets an error.';
  const kept = keptByScope[query.cancels ?? ''] ?? 'What it has already committed stays.';
  return `${kept} The rest is not applied, and its client gets an error.`;
};

export const RunningRequests = ({ queries }: { readonly queries: readonly RunningRequest[] }) => {
  const [failure, setFailure] = useState('');
  const [chosen, setChosen] = useState<RunningRequest>();
  const cancel = (id: string): void => {
    setChosen(undefined);
    setFailure('');
    request(`/queries/${encodeURIComponent(id)}?cluster`, { method: 'DELETE' }).catch(
      (error: unknown) => setFailure(messageOf(error)),
    );
  };
  return (
    <Card title="Running requests" note="on all members, without their values">
      <Notice>{failure}</Notice>
      <List
        items={queries}
        empty="Nothing is running."
        // A button must not pass to another request between two refreshes.
        keyOf={keyOf}
        columns={{
          Statement: (query) => (
            <span class="wrap">
              <code>{query.text}</code>
              {query.statements > 1 &&
                ` (${positionOf(query)} of ${plural(query.statements, 'statement')})`}
            </span>
          ),
          Node: ({ node }) => node,
          User: ({ user }) => user,
          State: ({ state, concurrent }) => (
            <Badge>{concurrent ? `${state} (concurrent)` : state}</Badge>
          ),
          From: ({ address }) => address,
          Time: ({ ms }) => formatDuration(ms),
          ...(may('kill') && {
            Action: (query: RunningRequest) =>
              obstaclesByState[query.state] ?? (
                <Button onClick={() => setChosen(query)}>End…</Button>
              ),
          }),
        }}
      />
      {chosen && (
        <EndQuestion
          query={queries.find((query) => keyOf(query) === keyOf(chosen)) ?? chosen}
          onConfirm={() => cancel(chosen.id)}
          onClose={() => setChosen(undefined)}
        />
      )}
    </Card>
  );
};

const EndQuestion = (props: {
  readonly query: RunningRequest;
  readonly onConfirm: () => void;
  readonly onClose: () => void;
}) => {
  const { query } = props;
  const subject = isTransaction(query) ? 'transaction' : 'request';
  return (
    <Question
      title={`End this ${subject} of ${query.user}?`}
      action={`End ${subject}`}
      onConfirm={props.onConfirm}
      onClose={props.onClose}
    >
      {query.acknowledged_writes === undefined ? (
        <p>{promiseOf(query)}</p>
      ) : (
        <Notice>
          <b>{plural(query.acknowledged_writes, 'acknowledged write')} would be lost.</b> A client
          that queues a write is told of success at once, and gets no error.
        </Notice>
      )}
      {query.statements > 0 && (
        <p>
          {query.cancels === 'all' || isTransaction(query) ? 'It' : 'Its current step'} has{' '}
          {plural(query.statements, 'statement')}
          {query.statements > 1 && `, of which the ${positionOf(query)} is`}:
        </p>
      )}
      {query.text && <Code>{query.text}</Code>}
    </Question>
  );
};

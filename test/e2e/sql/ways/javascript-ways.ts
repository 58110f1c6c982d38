// The methods of our JavaScript client, and those of `@libsql/client` on top of our transport.
import { inspect } from 'node:util';
import type { Client, InValue } from '../../../../clients/javascript/src/index.ts';
import type { Entrance } from './entrance.ts';
import {
  inTransactions,
  joinReplies,
  oneByOne,
  type Reply,
  type Statement,
  textOf,
  type Way,
} from './way.ts';

const traits = ['libsql', 'asks for keys'] as const;

const statementOf = ({ sql, values = [] }: Statement) => ({
  sql,
  args: values.map((value) => {
    if (Array.isArray(value)) return Uint8Array.from(value);
    // A number would be bound as a real.
    return Number.isInteger(value) ? BigInt(value as number) : value;
  }) as InValue[],
});

const replyOf = (call: Promise<unknown>): Promise<Reply> =>
  call.then(
    (result) => ({ hasFailed: false, text: inspect(result, { depth: 5 }) }),
    (error: unknown) => ({ hasFailed: true, text: String(error) }),
  );

const waysOf = (name: string, clientOf: (entrance: Entrance) => Client): readonly Way[] => [
  {
    name: `${name}, execute()`,
    traits: [...traits, 'alone'],
    run: (entrance, script) =>
      oneByOne(script, (one) => replyOf(clientOf(entrance).execute(statementOf(one)))),
  },
  {
    name: `${name}, executeMultiple()`,
    traits: [...traits, 'no rows'],
    run: (entrance, script) => replyOf(clientOf(entrance).executeMultiple(textOf(script))),
  },
  inTransactions(`${name}, batch()`, traits, (entrance, script) =>
    replyOf(clientOf(entrance).batch(script.map(statementOf), 'write')),
  ),
  inTransactions(`${name}, transaction()`, traits, async (entrance, script) => {
    const tx = await clientOf(entrance).transaction('write');
    const steps = await oneByOne(script, (one) => replyOf(tx.execute(statementOf(one))));
    return joinReplies([steps, await replyOf(steps.hasStopped ? tx.rollback() : tx.commit())]);
  }),
];

export const javascriptWays: readonly Way[] = [
  ...waysOf('stockadedb-client', ({ clients }) => clients.createClient),
  ...waysOf('@libsql/client', ({ clients }) => clients.connection),
];

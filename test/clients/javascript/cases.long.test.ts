// The JavaScript client against the table of cases that all our clients share.
import { describe, test } from 'node:test';
import { runCases, type Trial } from '../cases.ts';
import { type Connect, openSockets, variants } from './support.ts';

const [select, insert] = ['SELECT 1', 'INSERT INTO t VALUES (1)'];

const makeCall = async (connect: Connect, trial: Trial): Promise<unknown> => {
  const { call, isFirst, url, countSocketCalls, ...options } = trial;
  const db = connect({ urls: url, ...options });
  if (countSocketCalls !== undefined) await openSockets(db, countSocketCalls);
  const tx = await db.transaction();
  if (call === 'step' || call === 'commit' || call === 'rollback') {
    await tx.execute(insert);
    return call === 'step' ? tx.execute(insert) : tx[call]();
  }
  if (!isFirst) await db.execute(select);
  return call === 'begin' ? tx.execute(insert) : db.execute(call === 'read' ? select : insert);
};

// The cases mostly wait, so the variants run together.
describe('the client follows the table of cases', { concurrency: true }, () => {
  for (const { name, connect, hasSocket } of variants) {
    const perform = (trial: Trial): Promise<string> =>
      makeCall(connect, trial).then(
        () => 'ok',
        (error) => error.code ?? String(error),
      );
    test(name, { concurrency: 1 }, (t) => runCases(t, perform, { hasSocket }));
  }
});

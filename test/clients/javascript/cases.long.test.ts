// The JavaScript client against the table of cases that all our clients share.
import { test } from 'node:test';
import { runCases, type Trial } from '../cases.ts';
import { connect } from './support.ts';

const [select, insert] = ['SELECT 1', 'INSERT INTO t VALUES (1)'];

const makeCall = async ({ call, isFirst, url, ...options }: Trial): Promise<unknown> => {
  const db = connect({ urls: url, ...options });
  const tx = await db.transaction();
  if (call === 'step' || call === 'commit' || call === 'rollback') {
    await tx.execute(insert);
    return call === 'step' ? tx.execute(insert) : tx[call]();
  }
  if (!isFirst) await db.execute(select);
  return call === 'begin' ? tx.execute(insert) : db.execute(call === 'read' ? select : insert);
};

test('the client follows the table of cases', (t) =>
  runCases(t, (trial) =>
    makeCall(trial).then(
      () => 'ok',
      (error) => error.code ?? String(error),
    ),
  ));

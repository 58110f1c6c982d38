// A node that lacks concurrent transactions runs ordinary ones in their place.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { requiresCommit } from '#test/e2e/infrastructure/programs.ts';
import { previousRelease, programOfCommit } from '#test/e2e/support/old-release.ts';
import { Cluster } from '#test/harness/cluster.ts';
import { concurrently, createClient } from '../../../clients/javascript/src/index.ts';
import { optionsOf, skipAhead } from './support.ts';

test(
  'concurrent transactions succeed at the previous release',
  requiresCommit(previousRelease),
  async (t) => {
    const cluster = await Cluster.startFromNothing(1, [], programOfCommit(previousRelease));
    t.after(() => cluster.remove());
    await cluster.execute(0, ['CREATE TABLE counter (n)', 'INSERT INTO counter VALUES (0)']);
    const db = createClient(optionsOf(cluster));
    const add = 'UPDATE counter SET n = n + 1';
    const increment = async (way: number): Promise<void> => {
      const tx = await db.transaction('concurrent');
      // The calls that follow the refused BEGIN must not run outside a transaction.
      if (way === 0) await Promise.all([tx.execute(add), tx.execute(add), tx.rollback()]);
      else if (way === 1) await Promise.all([tx.batch([add, add]), tx.commit()]);
      else await Promise.all([tx.executeMultiple(add), tx.commit()]);
    };
    for (const way of [0, 1, 2]) {
      await increment(way);
      // The client then tries again.
      skipAhead(t, 61_000);
    }
    await Promise.all(Array.from({ length: 12 }, (_, at) => concurrently(() => increment(at % 3))));
    assert.deepEqual(await cluster.query(0, 'SELECT n FROM counter'), [[15]]);
  },
);

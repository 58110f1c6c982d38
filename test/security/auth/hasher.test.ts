// Scheduling and limits of the hasher's queue.
import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { hashSync } from 'bcryptjs';
import { Hasher, type HashResult } from '#security/auth/hasher.ts';

const correctPassword = 'correct horse';
/** The order of jobs does not depend on their cost, so this has bcrypt's lowest. */
const hash = hashSync(correctPassword, 4);

/**
 * A hasher that treats addresses starting with `bad` as having failures, and its results in order.
 */
const setUp = (context: TestContext) => {
  const hasher = new Hasher((address) => address.startsWith('bad'));
  context.after(() => hasher.close());
  const order: string[] = [];
  const compare = (address: string, password = 'wrong'): Promise<HashResult> =>
    new Promise((resolve) => {
      hasher.compare(address, password, hash, (result) => {
        order.push(`${address} ${result}`);
        resolve(result);
      });
    });
  return { compare, order };
};

test('BF-04 addresses without failures are served first', async (context) => {
  const { compare, order } = setUp(context);
  const guesses = Array.from({ length: 12 }, (_none, count) => compare(`bad${count}`));
  const login = compare('good', correctPassword);
  assert.equal(await login, 'match');
  assert.ok(order.length <= 2, `only the running job precedes it: ${order.join()}`);
  await Promise.all(guesses);
});

test('BF-04 a full queue evicts a guess only for an address without failures', async (context) => {
  const { compare, order } = setUp(context);
  // One runs, 64 wait.
  const guesses = Array.from({ length: 65 }, (_none, count) => compare(`bad${count}`));
  const late = compare('bad-late');
  const login = compare('good', correctPassword);
  assert.equal(await late, 'busy');
  assert.equal(await login, 'match');
  assert.deepEqual(
    order.filter((line) => line.endsWith('busy')),
    ['bad-late busy', 'bad64 busy'],
    'the newest guess is evicted',
  );
  await Promise.all(guesses);
});

test('a stream of new addresses does not starve one that mistyped a password', async (context) => {
  const { compare, order } = setUp(context);
  const stream = Array.from({ length: 8 }, (_none, count) => compare(`good${count}`));
  const mistyped = compare('bad-once', correctPassword);
  assert.equal(await mistyped, 'match');
  assert.ok(order.length <= 5, `it is served within four turns: ${order.join()}`);
  await Promise.all(stream);
});

test('closing the hasher completes all waiting jobs', async (context) => {
  const { compare } = setUp(context);
  const pending = [compare('a'), compare('b'), compare('b')];
  const hasher = new Hasher(() => false);
  const late = new Promise<HashResult>((resolve) =>
    hasher.compare('c', correctPassword, hash, resolve),
  );
  await hasher.close();
  assert.equal(await late, 'failed');
  assert.deepEqual(await Promise.all(pending), ['mismatch', 'mismatch', 'mismatch']);
});

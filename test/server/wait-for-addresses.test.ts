// A listen address that never appears. The end-to-end tests cover one that appears late.
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';
import { exitCodeOf } from '#base/command-line/exit-code.ts';
import { systemEffects } from '#base/io/effects.ts';
import { addressWaitMs, waitForListenAddresses } from '#server/wait-for-addresses.ts';

const unit = readFileSync(new URL('../../config/stockade.service', import.meta.url), 'utf8');
const numbersOf = (key: string): readonly number[] =>
  (new RegExp(`^${key}=(.*)`, 'm').exec(unit)?.[1] ?? assert.fail(key)).split(' ').map(Number);

test('a missing listen address ends a start in a way that the unit retries for ever', async () => {
  let nowMs = 0;
  const monotonicMs = (): number => {
    nowMs += addressWaitMs / 2;
    return nowMs;
  };
  const config = {
    peer: { listen: { host: '127.0.0.1', port: 4002 } },
    http: { listen: { host: '192.0.2.1', port: 4001 } },
  };
  const clock = { ...systemEffects.clock, monotonicMs };
  await assert.rejects(waitForListenAddresses(config, clock, { warn: () => undefined }), {
    code: 'not_ready',
    message: /^http\.listen is 192\.0\.2\.1, which is not an address/,
  });
  assert.ok(!numbersOf('RestartPreventExitStatus').includes(exitCodeOf('not_ready')));
  const [starts = 0] = numbersOf('StartLimitBurst');
  const [seconds = 0] = numbersOf('StartLimitIntervalSec');
  assert.ok(starts * addressWaitMs > seconds * 1000);
});

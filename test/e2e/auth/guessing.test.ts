// A short password-guessing attack with tools/guess.ts must not affect other users.
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { Cluster, timeoutMs } from '#test/e2e/support/cluster.ts';

const program = fileURLToPath(new URL('../../../tools/guess.ts', import.meta.url));

interface Report {
  readonly guesses: number;
  readonly compared: number;
  readonly unknownNames: number;
  readonly throttled: number;
  readonly failed: number;
  readonly known: { readonly requests: number; readonly refused: number };
  readonly newClient: { readonly status: number };
  readonly terms: readonly [number, number];
}

test('BF-01 DOS-10 DOS-11 a thousand wrong passwords a second are throttled without an election or locking out valid users', async (t) => {
  // The load must not cause an election, although a stalled machine may.
  const cluster = await Cluster.startSteady();
  t.after(() => cluster.remove());
  const { ca, admin, nodes } = cluster.file;
  const leader = nodes[(await cluster.waitForLeader()).at] ?? assert.fail();
  const output = await new Promise<string>((resolve) => {
    const args = ['--url', leader.url, '--ca', ca, '--user', admin.user];
    const load = ['--password-file', admin.passwordFile, '--rate', '1000', '--seconds', '4'];
    const child = spawn(process.execPath, [program, ...args, ...load], { timeout: timeoutMs });
    let text = '';
    for (const stream of [child.stdout, child.stderr]) {
      stream.on('data', (chunk: Buffer) => {
        text += chunk.toString();
      });
    }
    child.on('close', () => resolve(text));
  });
  t.diagnostic(output.replaceAll(/\s+/g, ' '));
  const report = JSON.parse(output) as Report;
  const [before, after] = report.terms;
  assert.ok(before > 0);
  assert.equal(after, before, 'there was no election');
  assert.equal(report.known.refused, 0, 'the logged-in user was served');
  assert.ok(report.known.requests > 0);
  assert.equal(report.newClient.status, 200, 'a new login from another address succeeded');
  assert.ok(report.guesses > 100, `too little load: ${report.guesses} guesses`);
  // Five are free; then one every four seconds, until the waiting guesses have timed out.
  assert.ok(report.compared <= 40, `${report.compared} guesses were compared`);
  assert.equal(
    report.compared + report.unknownNames + report.throttled + report.failed,
    report.guesses,
  );
  assert.equal(report.failed, 0);
});

// Nothing that a server sends can control the operator's terminal, or destroy a good backup.
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { once } from 'node:events';
import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:https';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { promisify } from 'node:util';
import { cluster } from '#test/certs-tool/fixture.ts';
import { temporaryDirectory } from '#test/db/support.ts';
import { requires } from '#test/e2e/infrastructure/programs.ts';
import { stockade } from '#test/harness/command.ts';
import { createAuthority, issueHttps } from '#test/security/tls/test-pki.ts';
import { stockadeProgram } from '#test/support/programs.ts';

const hostile = 'a\u001b]0;title\u0007\u009b2J\u202e\rz';
const escaped = String.raw`a\u001b]0;title\u0007\u009b2J\u202e\u000dz`;

/** Starts a server that always gives this response. Returns the options that connect to it. */
const serve = async (t: TestContext, status: number, body: string): Promise<string[]> => {
  const authority = createAuthority({ kind: 'client', cluster });
  const { certificate, key } = issueHttps({ authority, cluster, hosts: ['127.0.0.1'] });
  const server = createServer({ cert: certificate, key }, (_, response) =>
    response.writeHead(status).end(body),
  );
  await once(server.listen(0, '127.0.0.1'), 'listening');
  t.after(() => server.close());
  const directory = temporaryDirectory(t);
  const [ca, token] = [join(directory, 'ca.crt'), join(directory, 'token')];
  writeFileSync(ca, authority.certificate);
  writeFileSync(token, 'token', { mode: 0o600 });
  const { port } = server.address() as AddressInfo;
  return ['--server', `https://127.0.0.1:${port}`, '--ca', ca, '--token-file', token];
};

test("a server's error is escaped", async (t) => {
  const options = await serve(
    t,
    400,
    JSON.stringify({ error: hostile, code: 'bad_request', hint: hostile }),
  );
  for (const command of [['shell', 'SELECT 1'], ['top']]) {
    const { stderr } = await stockade([...command, ...options]);
    assert.ok(stderr.includes(escaped), JSON.stringify(stderr));
    assert.doesNotMatch(stderr.replaceAll('\n', ''), /\p{C}/u);
  }
});

test('a dump is escaped on a terminal, and exact in a pipe', requires('script'), async (t) => {
  const args = ['dump', '-', ...(await serve(t, 200, hostile))];
  assert.equal((await stockade(args)).stdout, hostile);
  const command = [process.execPath, stockadeProgram, ...args].join(' ');
  const { stdout } = await promisify(execFile)('script', ['-qfec', command, '/dev/null']);
  assert.equal(stdout, escaped);
});

test('a download that is no database leaves the previous backup', async (t) => {
  const directory = temporaryDirectory(t);
  const file = join(directory, 'backup.sqlite');
  writeFileSync(file, 'previous');
  const { code } = await stockade(['backup', file, ...(await serve(t, 200, '<html>'))]);
  assert.notEqual(code, 0);
  assert.equal(readFileSync(file, 'utf8'), 'previous');
  assert.deepEqual(readdirSync(directory), ['backup.sqlite']);
});

// Runs a real Consul agent on loopback, which refuses requests without its token.
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import type { TestContext } from 'node:test';
import { freePortBase } from '#test/harness/ports.ts';
import { eventually } from '#test/harness/wait.ts';

export interface ConsulAgent {
  readonly endpoint: string;
  readonly token: string;
  /** The keys below a prefix, sorted. */
  readonly keys: (prefix: string) => Promise<unknown>;
}

/** The agent keeps its data in memory, and stops with the test. */
export const startConsul = async (t: TestContext): Promise<ConsulAgent> => {
  const port = await freePortBase(2);
  const token = '5d1c3a52-7b0e-4c55-9f0a-2e6b8d4f1a37';
  const settings = [
    `ports { http = ${port}, server = ${port + 1}, serf_lan = ${port + 10} }`,
    'ports { serf_wan = -1, dns = -1, grpc = -1 }',
    `acl { enabled = true, default_policy = "deny", tokens { master = "${token}", agent = "${token}" } }`,
    'disable_update_check = true',
  ];
  const args = ['agent', '-dev', '-node=test', ...settings.flatMap((line) => ['-hcl', line])];
  const child = spawn('consul', args, { stdio: ['ignore', 'ignore', 'inherit'] });
  const exited = once(child, 'exit');
  t.after(async () => {
    child.kill('SIGKILL');
    await exited;
  });
  const endpoint = `http://127.0.0.1:${port}`;
  const get = (path: string) => fetch(endpoint + path, { headers: { 'x-consul-token': token } });
  // A session needs the agent's own health check.
  await eventually('Consul is ready', async () => {
    assert.equal(child.exitCode, null, 'Consul has exited');
    const response = await get('/v1/health/node/test').catch(() => undefined);
    return (await response?.text())?.includes('passing');
  });
  return { endpoint, token, keys: async (prefix) => (await get(`/v1/kv/${prefix}?keys`)).json() };
};

// Runs the commands of docs/guides/transactions.md and docs/guides/users.md in order, and compares
// what they print with what the guides show.
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { after, test } from 'node:test';
import { temporaryDirectory } from '#test/db/support.ts';
import { requires } from '#test/e2e/infrastructure/programs.ts';
import { runScript } from '#test/e2e/support/run-script.ts';
import { startPatientCluster } from '#test/e2e/support/token-users.ts';

/** The code blocks of a guide in one language. Fails if there is none. */
const blocksOf = (name: string, language: string): readonly string[] => {
  const guide = readFileSync(new URL(`../../../docs/guides/${name}.md`, import.meta.url), 'utf8');
  const block = new RegExp(`(?<=^\`\`\`${language}\n).*?(?=^\`\`\`)`, 'gms');
  return guide.match(block) ?? assert.fail(`${name}.md has no block of ${language}`);
};

const assertShows = (output: string, examples: readonly string[]): void => {
  const withoutIndex = (text: string): string => text.replaceAll(/"raft_index":\d+/g, '');
  for (const example of examples) {
    assert.ok(withoutIndex(output).includes(withoutIndex(example)), `${example}not in\n${output}`);
  }
};

const cluster = await startPatientCluster(1);
after(() => cluster.remove());

test(
  'the commands of the guide to transactions respond as it shows',
  requires('curl', 'jq'),
  async () => {
    const { ca, nodes } = cluster.file;
    const api = `api() { curl -sS --fail-with-body --noproxy '*' -w '\\n' --cacert '${ca}' -u 'admin:${cluster.password}' "$@"; }`;
    const commands = blocksOf('transactions', 'sh')
      .flatMap((block) => (block.includes('Idempotency-Key') ? [block, block] : block))
      .join('')
      .replace('https://127.0.0.1:4001', nodes[0]?.url ?? '');
    const output = await runScript(cluster, `${api}\n${commands}`);
    assertShows(output, blocksOf('transactions', 'json'));
    assert.match(output, /\[\[1,950\],\[2,50\]\]/, 'the repeated deposit counts once');
  },
);

test('the commands of the guide to users print what it shows', async (t) => {
  await cluster.execute(0, [
    'CREATE TABLE orders (id)',
    'CREATE TABLE customers (id, name, country)',
    ...blocksOf('users', 'sql'),
  ]);
  const commands = blocksOf('users', 'sh')
    .join('')
    .replace('passwd app', '$& --generate')
    // Later sections need the user, a reader chooses the IDs, and the issuer does not exist.
    .replaceAll(/^stockade user (?:remove |\w+ revoke ID|signer add ).*/gm, '');
  const output = await runScript(cluster, `exec 2>&1\n${commands}`, temporaryDirectory(t));
  assertShows(output, blocksOf('users', 'text'));
});

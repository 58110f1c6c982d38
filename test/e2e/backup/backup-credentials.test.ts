// Scheduled backups use the AWS credential chain when the store file has no keys.
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import { test } from 'node:test';
import { credentialEnvironment } from '#backup/store/open-store.ts';
import { systemEffects } from '#base/io/effects.ts';
import { prepareDirectory } from '#cli/up/prepare.ts';
import { bcryptCostMin } from '#security/auth/credentials.ts';
import { startProxy } from '#test/backup/store/connect-proxy.ts';
import { S3Server } from '#test/backup/store/s3-server.ts';
import { temporaryDirectory } from '#test/db/support.ts';
import { killAndWait } from '#test/e2e/support/run-node.ts';
import { freePortBase } from '#test/harness/ports.ts';
import { eventually } from '#test/harness/wait.ts';
import { stockadeProgram } from '#test/support/programs.ts';

test('backup processes inherit only the variables of the credential chain', () => {
  const inherited = { AWS_PROFILE: 'backup', HOME: '/home/stockade', PATH: '/bin', no_proxy: 'a' };
  assert.deepEqual(
    credentialEnvironment({ ...inherited, NODE_OPTIONS: '--inspect', API_KEY: 'x' }),
    inherited,
  );
});

test('a node uploads a backup with a container role, NODE_EXTRA_CA_CERTS and a proxy', async (t) => {
  const s3 = await S3Server.start(t, { sessionToken: 'temporary' });
  const { accessKeyId, secretAccessKey, ...keyless } = s3.settings({ ca: undefined });
  const credentials = JSON.stringify({
    AccessKeyId: accessKeyId,
    SecretAccessKey: secretAccessKey,
    Token: 'temporary',
    Expiration: new Date(Date.now() + 3_600_000),
  });
  const provider = createServer((_request, response) => response.end(credentials));
  await once(provider.listen(0, '127.0.0.1'), 'listening');
  t.after(() => provider.close());
  const { port } = provider.address() as AddressInfo;

  const proxy = await startProxy(t);
  const directory = temporaryDirectory(t);
  const storeFile = join(directory, 'store.json');
  writeFileSync(join(directory, 'ca.pem'), s3.ca);
  writeFileSync(storeFile, JSON.stringify(keyless), { mode: 0o600 });

  const root = join(directory, 'cluster');
  const layout = { root, count: 1, portBase: await freePortBase(1), hashCost: bcryptCostMin };
  prepareDirectory({ ...layout, ...systemEffects, progress: () => undefined });
  const config = join(root, 'n1', 'node.yaml');
  const node = spawn(process.execPath, [stockadeProgram, 'run', '--config', config], {
    stdio: 'ignore',
    env: {
      HOME: directory,
      HTTPS_PROXY: proxy.url,
      NODE_EXTRA_CA_CERTS: join(directory, 'ca.pem'),
      AWS_CONTAINER_CREDENTIALS_FULL_URI: `http://127.0.0.1:${port}/`,
      AWS_EC2_METADATA_DISABLED: 'true',
      STOCKADE_BACKUP_AUTO_STORE: storeFile,
      STOCKADE_BACKUP_AUTO_INTERVAL: '1h',
    },
  });
  try {
    await eventually('a manifest is uploaded', async () =>
      [...s3.objects.keys()].some((name) => name.endsWith('.json')),
    );
    assert.ok(proxy.targets.length >= 2, 'the archive and the backup use the proxy');
  } finally {
    await killAndWait(node, 'SIGTERM');
  }
});

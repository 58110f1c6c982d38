// The startup check for CA keys next to a node's certificates.
import assert from 'node:assert/strict';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { type FileSystem, systemFiles } from '#base/io/file-system.ts';
import { refuseAuthorityKeys } from '#server/startup-checks.ts';
import { cluster, issueHostile } from '#test/security/tls/hostile-certificates.ts';
import { createAuthority } from '#test/security/tls/test-pki.ts';

test('a CA key next to the certificates is refused, unless this user cannot read it', (context) => {
  const directory = mkdtempSync(join(tmpdir(), 'stockade-keys-'));
  context.after(() => rmSync(directory, { recursive: true, force: true }));
  const authority = createAuthority({ kind: 'peer', cluster });
  const path = (name: string): string => join(directory, name);
  writeFileSync(path('ca.crt'), authority.certificate);
  writeFileSync(path('own.key'), issueHostile().key);
  const paths = { certificate: path('peer.crt'), key: path('own.key'), ca: path('ca.crt') };
  const config = { peer: paths, http: { ...paths, clientCa: undefined } } as never;
  const unreadable = (error: NodeJS.ErrnoException, only: string): FileSystem => ({
    ...systemFiles,
    open: (file, access) => {
      if (file === path(only)) throw error;
      return systemFiles.open(file, access);
    },
  });
  assert.doesNotThrow(() => refuseAuthorityKeys(config, systemFiles));
  writeFileSync(path('stray.key'), authority.key);
  assert.throws(() => refuseAuthorityKeys(config, systemFiles), { code: 'file_permissions' });
  const denied = Object.assign(new Error('EACCES'), { code: 'EACCES' });
  assert.doesNotThrow(() => refuseAuthorityKeys(config, unreadable(denied, 'stray.key')));
});

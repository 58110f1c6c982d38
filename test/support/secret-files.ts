// Searches the bytes of files for password hashes and token digests.
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';

/** The password hashes and token digests in the text of an auth file. */
export const secretsIn = (authFile: string): readonly string[] => {
  const secrets = authFile.match(/(?<=\$2[aby]\$\d\d\$)[\w./]{53}|[0-9a-f]{64}/g) ?? [];
  assert.notEqual(secrets.length, 0, 'the auth file has hashes');
  return secrets;
};

/**
 * The files under a directory that contain one of the secrets. Another process reads them, because
 * closing a database file here would drop this process's locks on it.
 */
export const filesWith = (secrets: readonly string[], directory: string): readonly string[] => {
  // A secret may be split between two pages, which leaves one of its halves intact.
  const halves = secrets.flatMap((secret) => [secret.slice(0, 26), secret.slice(-26)]);
  const script = 'grep -rlaF -f - -- "$0" || [ $? = 1 ]';
  const options = { input: halves.join('\n'), encoding: 'utf8' } as const;
  return execFileSync('sh', ['-c', script, directory], options).split('\n').filter(Boolean).sort();
};

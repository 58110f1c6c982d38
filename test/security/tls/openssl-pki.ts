// A company's PKI, made by the openssl program: a root, an intermediate CA and its leaves.
import { execFileSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';

export const keyTypes = {
  ec: ['ec', '-pkeyopt', 'ec_paramgen_curve:P-256'],
  rsa: ['rsa:2048'],
  ed25519: ['ed25519'],
};

/**
 * Creates the CAs in `directory`. `issue` returns a new key and its chain without the root.
 * `addCa` creates another intermediate CA, by default below the root.
 */
export const opensslPki = (directory: string, caKeyType = keyTypes.ec) => {
  const read = (file: string): string => readFileSync(join(directory, file), 'utf8');
  const create = (file: string, subject: string, extensions: string[], more: string[]): string => {
    const command = `req -x509 -config /dev/null -nodes -days 2 -keyout ${file}.key -out ${file}.crt`;
    const added = extensions.flatMap((extension) => ['-addext', extension]);
    execFileSync(
      'openssl',
      [...command.split(' '), '-subj', subject, ...added, '-newkey', ...more],
      {
        cwd: directory,
        stdio: 'pipe',
      },
    );
    return read(`${file}.crt`);
  };
  const by = (issuer: string): string[] => ['-CA', `${issuer}.crt`, '-CAkey', `${issuer}.key`];
  const ca = ['basicConstraints=critical,CA:TRUE', 'keyUsage=keyCertSign'];
  const root = create('root', '/CN=Root', ca, caKeyType);
  const addCa = (file: string, name: string, parent = 'root') => {
    const intermediate = create(file, name, ca, [...caKeyType, ...by(parent)]);
    const issue = (subject: string, extensions: string[], keyType = keyTypes.ec) => ({
      cert: create('leaf', subject, extensions, [...keyType, ...by(file)]) + intermediate,
      key: read('leaf.key'),
    });
    return { intermediate, issue };
  };
  return { root, addCa, ...addCa('issuing', '/CN=Issuing') };
};

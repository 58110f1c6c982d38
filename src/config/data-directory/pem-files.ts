// Reads certificates and keys from files, for the node and for every command. Each function returns
// PEM in the form that OpenSSL reads, and throws a CodedError that names the file.

import { type FileReader, readStart } from '#base/io/file-system.ts';
import { readPrivateFile } from '#base/io/private-path.ts';
import { checkCertificates, checkClientPair } from '#security/tls/material.ts';
import { pemFrom } from '#security/tls/pem.ts';
import { fileBytesMax, withFileErrors } from './node-files.ts';

/** The blocks of a file that may be world-readable. Empty if it has none. */
export const readPem = (path: string, files: FileReader): string =>
  withFileErrors(path, () =>
    pemFrom(readStart(path, fileBytesMax, files, 'read-through-link'), path),
  );

/** The blocks of a file that must be private to its owner. Empty if it has none. */
export const readPrivatePem = (path: string, files: FileReader): string =>
  withFileErrors(path, () => pemFrom(readPrivateFile(path, fileBytesMax, files), path));

/** A file with at least one certificate. Node.js would take any text as a CA, and trust nobody. */
export const readCertificates = (path: string, files: FileReader): string => {
  const pem = readPem(path, files);
  checkCertificates(pem, path);
  return pem;
};

/** A client's certificate and its key, which TLS has accepted. */
export const readClientPair = (certificatePath: string, keyPath: string, files: FileReader) => {
  const pair = { cert: readPem(certificatePath, files), key: readPrivatePem(keyPath, files) };
  checkClientPair(pair, [certificatePath, keyPath]);
  return pair;
};

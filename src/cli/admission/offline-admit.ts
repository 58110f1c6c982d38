// `stockade admit --request`: admits a node from a request file and writes the admission file for
// it. Certificates are either issued with the local CA keys or supplied by the operator.

import { join, resolve } from 'node:path';
import { report } from '#base/command-line/process-io.ts';
import { CodedError } from '#base/errors.ts';
import { clusterIdFrom, nodeNameFrom } from '#base/identity/names.ts';
import { systemEffects } from '#base/io/effects.ts';
import { systemFiles } from '#base/io/file-system.ts';
import { writeFileAtomically } from '#base/io/write-file-atomically.ts';
import { AuthorityDirectory } from '#certs-tool/ca/directory.ts';
import { validateCsr } from '#certs-tool/pki/csr.ts';
import { parseCertificate } from '#certs-tool/pki/parse.ts';
import { type AdminClient, openAdminClient } from '#cli/cluster/admin-client.ts';
import {
  formatOfflineAdmission,
  type OfflineAdmission,
  type OfflineRequest,
  parseOfflineAdmission,
  parseOfflineRequest,
} from '#cluster/join/offline-files.ts';
import { readPublicText } from '#config/data-directory/node-files.ts';
import { readCertificates } from '#config/data-directory/pem-files.ts';
import type { AdminOfflineJoinResult, SignedCertificates } from '#protocol/admin-rpc.ts';
import { keyPinOf, publicKeyPinOf } from '#security/tls/certificate.ts';
import { requireNoRotation, signJoiningNode } from './authority.ts';
import { certifiedHosts } from './certified-hosts.ts';
import { confirmFingerprint, fingerprintOf } from './confirmation.ts';
import { findSharedHosts } from './shared-hosts.ts';

export interface OfflineAdmitOptions {
  /** The local node's data directory. */
  readonly data: string;
  readonly authority: string;
  readonly passphrase: string | undefined;
  /** A directory with certificates that are already issued. */
  readonly certificates?: string;
  readonly out?: string;
  readonly hosts?: readonly string[];
  readonly confirm?: boolean;
  readonly readReplica?: boolean;
}

/**
 * Admits the node of the request file `path`.
 *
 * @throws CodedError if the request is invalid or the cluster rejects it
 */
export const admitOffline = async (path: string, options: OfflineAdmitOptions): Promise<void> => {
  const request = parseOfflineRequest(path, readPublicText(path, systemFiles));
  const outPath = resolve(options.out ?? `${request.name}.admission`);
  requireReplaceable(outPath, request);
  const keyPin = requestedPin(request);
  const sign = createSigner(options);
  using client = await openAdminClient(options.data);
  const { cluster } = await client.node.status();
  if (cluster !== request.cluster) {
    throw new CodedError(
      'config_invalid',
      `${path} is for cluster ${request.cluster}, but this node belongs to ${cluster}`,
      {
        hint: `On the joining node: stockade join --prepare ${request.name} --cluster ${cluster}`,
      },
    );
  }
  report(`${request.name} asks to join as ${request.peerAddress}`);
  report(`its key fingerprint: ${fingerprintOf(keyPin)}; compare it with the one on its screen`);
  if (options.confirm) await confirmFingerprint({ name: request.name, keyPin });
  const certificates = await sign(request, keyPin, client);
  if (keyPinOf(parseCertificate(certificates.peerCertificate)) !== keyPin) {
    throw new CodedError(
      'certificate_invalid',
      `the certificate is for another key than the one in ${path}`,
      { hint: 'Sign the peer.csr that was made together with this request.' },
    );
  }
  const { name, storeId, peerAddress, apiUrl } = request;
  const joinResult = await client.node.admitOffline({
    name,
    storeId,
    peerAddress,
    apiUrl,
    peerCertificate: certificates.peerCertificate,
    readReplica: options.readReplica === true,
  });
  writeAdmission(outPath, request, certificates, joinResult);
  report(
    `${name} is admitted; copy ${outPath} to it securely (it holds the password hashes of the users)`,
  );
  report(`then run on that machine: stockade join --certificate ${name}.admission`);
  process.stdout.write(`${outPath}\n`);
};

/** Returns the certificates for a request whose key has this pin. */
type Sign = (
  request: OfflineRequest,
  keyPin: string,
  client: AdminClient,
) => Promise<SignedCertificates>;

/** @throws CodedError `config_invalid` if the CA is missing or being rotated */
const createSigner = (options: OfflineAdmitOptions): Sign => {
  if (options.certificates !== undefined) {
    const certificates = readSignedCertificates(resolve(options.certificates));
    return async () => certificates;
  }
  const authority = AuthorityDirectory.open(options.authority, options.passphrase);
  requireNoRotation(authority.trust('peer'));
  return async (request, keyPin, client) => {
    const shared = options.readReplica ? [] : await findSharedHosts(client, authority);
    const hosts = certifiedHosts(request, {
      named: [...(options.hosts ?? []), ...shared],
      wasReached: false,
      members: [],
    });
    return signJoiningNode(authority, { ...request, keyPin }, hosts);
  };
};

/** Only an earlier admission file for the same node may be overwritten, and no link to one. */
const requireReplaceable = (outPath: string, { name, cluster }: OfflineRequest): void => {
  const status = systemFiles.status(outPath);
  if (status === undefined) return;
  const earlier = status.kind === 'file' ? tryReadAdmission(outPath) : undefined;
  if (earlier?.name === name && earlier.cluster === cluster) return;
  throw new CodedError('already_exists', `${outPath} already exists`, {
    hint: 'Specify another file with --out FILE.',
  });
};

const tryReadAdmission = (path: string): OfflineAdmission | undefined => {
  try {
    return parseOfflineAdmission(path, readPublicText(path, systemFiles));
  } catch {
    return undefined;
  }
};

/**
 * The pin of the peer CSR's key.
 *
 * @throws CodedError `certificate_invalid`
 */
const requestedPin = (request: OfflineRequest): string => {
  const holder = { kind: 'node', name: nodeNameFrom(request.name) } as const;
  return publicKeyPinOf(
    validateCsr(request.peerRequest, holder, clusterIdFrom(request.cluster)).publicKey,
  );
};

/** Reads the output of `stockade-certs sign`. */
const readSignedCertificates = (directory: string): SignedCertificates => {
  const read = (file: string): string => readCertificates(join(directory, file), systemFiles);
  requireNoRotation(read('peer-ca.crt'));
  return {
    peerCertificate: read('node.crt'),
    peerCa: read('peer-ca.crt'),
    httpsCertificate: read('https.crt'),
    clientCa: read('client-ca.crt'),
  };
};

const writeAdmission = (
  path: string,
  { name, cluster }: OfflineRequest,
  certificates: SignedCertificates,
  joinResult: AdminOfflineJoinResult,
): void => {
  const text = formatOfflineAdmission({ name, cluster, ...certificates, ...joinResult });
  writeFileAtomically({ path, content: text }, systemEffects);
};

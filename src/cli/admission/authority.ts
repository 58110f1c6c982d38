// What `init` and `admit` do with the CA keys. A server process never opens them.

import { CodedError } from '#base/errors.ts';
import { nodeNameFrom } from '#base/identity/names.ts';
import type { AuthorityDirectory } from '#certs-tool/ca/directory.ts';
import { readPassphrase } from '#certs-tool/commands/options.ts';
import { validateCsr } from '#certs-tool/pki/csr.ts';
import { loopbackHosts } from '#certs-tool/pki/host.ts';
import type { SignedCertificates, SignRequest } from '#protocol/admin-rpc.ts';
import { publicKeyPinOf } from '#security/tls/certificate.ts';
import { certificateBlocksIn } from '#security/tls/pem.ts';

/**
 * A token pins one CA. During a rotation the admitting node may have a certificate from the other
 * CA, and the joining node would reject it as an impostor.
 *
 * @param trust the bundle of the peer CA, which has two certificates during a rotation
 * @throws CodedError `config_invalid` while the peer CA is being rotated
 */
export const requireNoRotation = (trust: string): void => {
  if (certificateBlocksIn(trust).length <= 1) return;
  throw new CodedError('config_invalid', 'the peer CA is being rotated: nodes cannot be admitted', {
    hint: 'Finish the rotation first: stockade rotate-ca',
  });
};

/**
 * Issues the peer and HTTPS certificates of a joining node. Only the public keys are taken from its
 * CSRs. The hosts come from `certifiedHosts` and all other fields from the profile.
 *
 * @throws CodedError `certificate_invalid` if a CSR is invalid or violates the profile
 */
export const signJoiningNode = (
  authority: AuthorityDirectory,
  request: Pick<SignRequest, 'name' | 'peerRequest' | 'httpsRequest' | 'keyPin'>,
  hosts: readonly string[],
): SignedCertificates => {
  const node = { kind: 'node', name: nodeNameFrom(request.name) } as const;
  const https = { kind: 'https', name: hosts[0] ?? '' } as const;
  const peerKey = validateCsr(request.peerRequest, node, authority.cluster).publicKey;
  if (publicKeyPinOf(peerKey) !== request.keyPin) {
    throw new CodedError(
      'certificate_invalid',
      'the request is refused: its key differs from the key that the node authenticated with',
      { hint: 'The token may have leaked; create a new one.' },
    );
  }
  const httpsKey = validateCsr(request.httpsRequest, https, authority.cluster).publicKey;
  return {
    peerCertificate: authority.issue(node, peerKey, { hosts }),
    peerCa: authority.trust('peer'),
    httpsCertificate: authority.issue(https, httpsKey, {
      hosts: [...hosts, ...loopbackHosts],
      node: node.name,
    }),
    clientCa: authority.trust('client'),
  };
};

/**
 * Reads `--passphrase-file`, if given.
 *
 * @throws CodedError `usage`, `file_permissions`
 */
export const readPassphraseOption = (options: {
  passphraseFile?: string;
  confirm?: true;
}): string | undefined => {
  if (options.passphraseFile !== '-' || !options.confirm)
    return readPassphrase(options.passphraseFile);
  throw new CodedError(
    'usage',
    'standard input cannot be used for both the passphrase and --confirm',
    {
      hint: 'Put the passphrase in a file with mode 0600 and pass its path.',
    },
  );
};

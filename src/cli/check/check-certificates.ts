// What a start does not check: that clients will accept the certificate, and that renewal can work.
import { X509Certificate } from 'node:crypto';
import { isIP } from 'node:net';
import { toCodedError } from '#base/errors.ts';
import type { FileSystem } from '#base/io/file-system.ts';
import { AuthorityDirectory } from '#certs-tool/ca/directory.ts';
import { altNamesOf } from '#certs-tool/pki/parse.ts';
import type { NodeConfig } from '#config/config.ts';
import { readPem } from '#config/data-directory/pem-files.ts';
import { isWildcardAddress } from '#config/own-addresses.ts';
import { builtInAuthorityOf } from '#security/tls/certificate.ts';
import { type CheckLine, checkLine } from './check-line.ts';

/** Only for the HTTPS certificate, in PEM: peers know each other by name, not by host. */
export const checkAdvertisedHost = ({ node, http }: NodeConfig, pem: string): CheckLine => {
  const what = 'advertised host';
  const { host } = http.advertise;
  if (isWildcardAddress(host)) {
    const hint = 'Set http.advertise to the address that clients use.';
    return checkLine(what, 'unchecked', `${host} is not the address of a machine`, hint);
  }
  const certificate = new X509Certificate(pem);
  // Like browsers and Go, ignore the common name.
  const match =
    isIP(host) === 0
      ? certificate.checkHost(host.replace(/\.$/, ''), { subject: 'never' })
      : certificate.checkIP(host);
  if (match !== undefined) return checkLine(what, 'ok', `${host} is in the HTTPS certificate`);
  const { hosts } = altNamesOf(certificate);
  const remedy =
    builtInAuthorityOf(certificate.issuer) === undefined
      ? 'get a certificate that names it'
      : `run where the CA keys are: stockade renew ${node.name} --hosts ${[host, ...hosts].join()}`;
  const detail = `${host} is not in the HTTPS certificate, which names ${hosts.join(', ')}`;
  return checkLine(what, 'wrong', detail, `Correct http.advertise, or ${remedy}`);
};

/** Opens the keys as automatic renewal will, months from now. */
export const checkAuthority = (
  { ca, peer }: NodeConfig,
  files: FileSystem,
): readonly CheckLine[] => {
  const what = 'ca.directory';
  if (ca.directory === undefined) return [];
  const hint = "Use the latest copy of this cluster's authority/, without a passphrase.";
  try {
    if (files.status(ca.directory) === undefined) {
      return [checkLine(what, 'weak', `${ca.directory} does not exist: this node renews nothing`)];
    }
    const authority = AuthorityDirectory.open(ca.directory);
    for (const kind of authority.kinds()) authority.key(kind);
    const isForeign =
      authority.kinds().includes('peer') &&
      !readPem(peer.ca, files).includes(authority.certificate('peer').trim());
    return isForeign
      ? [checkLine(what, 'wrong', `this node does not trust the peer CA in ${ca.directory}`, hint)]
      : [checkLine(what, 'ok', `this node has the CA keys, in ${ca.directory}`)];
  } catch (error) {
    const { code, message, details } = toCodedError(error);
    return [checkLine(what, 'wrong', message, code === 'file_permissions' ? details.hint : hint)];
  }
};

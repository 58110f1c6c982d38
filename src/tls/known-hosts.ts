// The names that a request may have in `Host`. Whoever has verified this server's certificate has
// one of those in it; a page that has only made its own name point here has not.
import { X509Certificate } from 'node:crypto';
import { isIP } from 'node:net';

/** No other site has these, and a forwarded port is reached by them. */
const loopback = ['localhost', '127.0.0.1', '::1'];

/** Names that the certificate was asked about; a wildcard has any number. */
const rememberedMax = 1000;

/**
 * Whether a name is this server's: in lower case, without port or brackets.
 *
 * @param named `http.allowHosts`
 * @param certificate the one in use, PEM
 */
export const knownHosts = (
  named: readonly string[],
  certificate: () => string,
): ((host: string) => boolean) => {
  const always = new Set([...loopback, ...named]);
  let read: { pem: string; parsed: X509Certificate; found: Set<string> } | undefined;
  return (host) => {
    if (always.has(host)) return true;
    const pem = certificate();
    if (read?.pem !== pem) read = { pem, parsed: new X509Certificate(pem), found: new Set() };
    const { parsed, found } = read;
    if (found.has(host)) return true;
    if (!/^[\w:][\w.:-]*$/.test(host)) return false;
    if ((isIP(host) === 0 ? parsed.checkHost(host) : parsed.checkIP(host)) === undefined) {
      return false;
    }
    if (found.size < rememberedMax) found.add(host);
    return true;
  };
};

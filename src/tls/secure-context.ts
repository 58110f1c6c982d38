// Every TLS context of a node's ports, and of the connections that it dials, goes through here and
// gets the checks of handshake-checks.ts.
import {
  type ConnectionOptions,
  connect,
  createSecureContext,
  type SecureContext,
  type SecureContextOptions,
  type Server,
  type TLSSocket,
} from 'node:tls';
import { inspect } from 'node:util';
import { chainBytesMax, chainLengthMax } from '#limits.ts';
import { loadHandshakeChecks } from './handshake-checks.ts';

let bytesMax = chainBytesMax;

/** Applies `tls.chainBytes` to the contexts that this process makes from now on. */
export const limitChains = (bytes: number): void => {
  bytesMax = bytes;
};

/** Adds a context to the options of a client. It lacks the bounds if koffi is not available. */
export const withBoundedContext = <Options extends SecureContextOptions>(options: Options) => ({
  ...options,
  secureContext: bound(createSecureContext(options)),
});

/** Like `tls.connect`, with a bounded context. */
export const dialTls = (options: ConnectionOptions): TLSSocket =>
  connect(withBoundedContext(options));

/** Bounds the context of a server, and each one that `setSecureContext` gives it later. */
export const boundServer = (server: Server): void => {
  const boundCurrent = (): void => void bound(Reflect.get(server, '_sharedCreds'));
  const replace = server.setSecureContext.bind(server);
  server.setSecureContext = (options) => {
    replace(options);
    boundCurrent();
  };
  boundCurrent();
};

const longChain = (): string =>
  `its certificate chain exceeds ${bytesMax} bytes: shorten it, or raise tls.chainBytes`;

/** If a handshake failed for the size of a message, says how to raise the limit. */
export const describeExcess = ({ code }: NodeJS.ErrnoException): string | undefined =>
  code === 'ERR_SSL_EXCESSIVE_MESSAGE_SIZE' ? longChain() : undefined;

/** Why the handshake of a socket failed, for the log. */
export const describeFailure = (socket: TLSSocket, error: Error): string => {
  // For a rejected certificate, the error is "socket hang up" or advises trusting the system CAs.
  if (socket.authorizationError) return String(socket.authorizationError);
  return describeExcess(error) ?? (wasCostly(error) ? costlyChain : error.message);
};

/** Whether a result of `describeFailure` names a limit on chains. */
export const isChainLimit = (reason: string): boolean =>
  [longChain(), costlyChain].includes(reason);

const costlyChain = `its certificate chain is malformed, has more than ${chainLengthMax} certificates, or has explicit curve parameters or a relative CRL distribution point`;

const wasCostly = ({ code }: NodeJS.ErrnoException): boolean =>
  code === 'ERR_SSL_LENGTH_MISMATCH' || code === 'ERR_SSL_INVALID_CONTEXT';

let install: ReturnType<typeof loadHandshakeChecks> | undefined;

/** If this has no effect, the self-test at startup notices and raises an alarm. */
const bound = (secureContext: SecureContext): SecureContext => {
  try {
    install ??= loadHandshakeChecks();
  } catch {
    install = () => undefined;
  }
  // Node does not document this pointer to the `SSL_CTX`, and shows its value only in this way.
  const address = /^\[External: ([0-9a-f]+)\]$/.exec(inspect(secureContext.context._external))?.[1];
  if (address !== undefined) install(BigInt(`0x${address}`), bytesMax);
  return secureContext;
};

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
import { chainBytesMax, chainLengthMax } from '#base/limits.ts';
import { containErrors, describeContainedError, stopContainingErrors } from './contain-errors.ts';
import { HandshakeChecks, type InputMeter } from './handshake-checks.ts';
import { stopReadingAtEnd } from './socket-input.ts';

let configuredChainBytes = chainBytesMax;

/** Applies `tls.chainBytes` to the contexts that this process makes from now on. */
export const limitChains = (bytes: number): void => {
  configuredChainBytes = bytes;
};

/**
 * The limit on chains in a job's process, which does not know `tls.chainBytes`. It can be as high
 * as OpenSSL's default, because a costly chain delays only that job.
 */
export const jobChainBytes = 100 * 1024;

/** Adds a context to the options of a client. It lacks the bounds if koffi is not available. */
export const withBoundedContext = <Options extends SecureContextOptions>(
  options: Options,
  chainBytes = configuredChainBytes,
) => ({
  ...options,
  secureContext: installChecks(createSecureContext(options), chainBytes),
});

/**
 * Like `tls.connect`, with a bounded context. Until the server is verified, and during
 * 'secureConnect', an exception in a listener becomes an 'error' of the socket.
 *
 * With `acceptsExpired`, the server's chain is verified except for its dates. That needs koffi.
 */
export const dialTls = (options: ConnectionOptions, { acceptsExpired = false } = {}): TLSSocket => {
  const secureContext = installChecks(
    createSecureContext(options),
    configuredChainBytes,
    acceptsExpired,
  );
  const socket = connect({ ...options, secureContext });
  containErrors(socket, (cause) => {
    socket.destroy(new Error(describeContainedError(cause), { cause }));
  });
  socket.once('secureConnect', () => {
    if (socket.authorized) stopContainingErrors(socket);
  });
  stopReadingAtEnd(socket);
  return socket;
};

/** Calls `prepare` with a server's context, and each that `setSecureContext` gives it later. */
const forEachContext = (server: Server, prepare: (context: SecureContext) => void): void => {
  // A server creates its context itself, and keeps it in a field that Node does not document.
  const prepareCurrent = (): void => prepare(Reflect.get(server, '_sharedCreds'));
  const replace = server.setSecureContext.bind(server);
  server.setSecureContext = (options) => {
    replace(options);
    prepareCurrent();
  };
  prepareCurrent();
};

/** Bounds the present and later contexts of a server. */
export const boundServer = (server: Server): void =>
  forEachContext(server, (context) => void installChecks(context, configuredChainBytes));

/**
 * Makes each CA of a server a trust anchor, even one that is not self-signed. An issuing CA can
 * then be trusted without its root, and so without the root's other CAs. Node has the option
 * `allowPartialTrustChain` for this, but a server ignores it.
 */
export const trustIssuingCas = (server: Server): void =>
  forEachContext(server, ({ context }) => context.setAllowPartialTrustChain());

const longChain = (): string =>
  `its certificate chain exceeds ${configuredChainBytes} bytes: shorten it, or raise tls.chainBytes`;

/** If a connection failed for a limit on its input, says which. */
export const describeExcess = (error: NodeJS.ErrnoException): string | undefined => {
  if (error.code === 'ERR_SSL_DATA_LENGTH_TOO_LONG')
    return 'it sent too much before it was authenticated';
  return wasChainTooLong(error) ? longChain() : undefined;
};

/**
 * Marks the failures that callers tell apart from an ordinary failed handshake. `chain_limit`: the
 * certificate chain was too large or too costly. `internal_error`: our own code threw.
 */
export type HandshakeFailureCode = 'chain_limit' | 'internal_error';

interface HandshakeFailure {
  /** For the log. */
  readonly reason: string;
  readonly code?: HandshakeFailureCode;
}

/** Explains the `error` with which the handshake of `socket` failed. */
export const handshakeFailureOf = (socket: TLSSocket, error: Error): HandshakeFailure => {
  // For a rejected certificate, `error` would mislead: it says "socket hang up", or advises
  // trusting the system's CAs.
  if (socket.authorizationError) return { reason: String(socket.authorizationError) };
  if (wasChainTooLong(error)) return { reason: longChain(), code: 'chain_limit' };
  if (wasCostly(error)) return { reason: costlyChain, code: 'chain_limit' };
  return { reason: describeExcess(error) ?? error.message };
};

const wasChainTooLong = ({ code }: NodeJS.ErrnoException): boolean =>
  code === 'ERR_SSL_EXCESSIVE_MESSAGE_SIZE';

const costlyChain = `its certificate chain is malformed, has more than ${chainLengthMax} certificates, or has explicit curve parameters or a relative CRL distribution point`;

/** OpenSSL's errors for a Certificate message that handshake-checks.ts has overwritten. */
const wasCostly = ({ code }: NodeJS.ErrnoException): boolean =>
  code === 'ERR_SSL_LENGTH_MISMATCH' || code === 'ERR_SSL_INVALID_CONTEXT';

let checks: HandshakeChecks | 'unavailable' | undefined;

/**
 * Undefined if the checks cannot be loaded, for example without koffi. TLS then works without them.
 * That is not silent: the self-test at startup raises the alarm `handshakes_unbounded`.
 */
const loadChecks = (): HandshakeChecks | undefined => {
  try {
    checks ??= new HandshakeChecks();
  } catch {
    checks = 'unavailable';
  }
  return checks === 'unavailable' ? undefined : checks;
};

/** See `HandshakeChecks.takeMeter`. */
export const takeInputMeter = (
  socket: TLSSocket,
  onRecord: (bytes: number) => void,
): InputMeter | undefined => loadChecks()?.takeMeter(socket, onRecord);

const installChecks = (
  secureContext: SecureContext,
  chainBytes: number,
  acceptsExpired = false,
): SecureContext => {
  // `_external` is Node's undocumented pointer to the `SSL_CTX`. JavaScript cannot read the address
  // in such a value, but `inspect` prints it.
  const printedPointer = inspect(secureContext.context._external);
  const address = /^\[External: ([0-9a-f]+)\]$/.exec(printedPointer)?.[1];
  if (address !== undefined)
    loadChecks()?.install(BigInt(`0x${address}`), { chainBytes, acceptsExpired });
  return secureContext;
};

// Bounds what a TLS connection can cost before the other end is authenticated. A limit on size is
// not enough: a certificate of 1 KiB can take half a second to parse. Node.js has no options for
// this, and reads up to megabytes without running any JavaScript, so the checks are callbacks of
// its OpenSSL. Nothing here runs for the application data of an authenticated connection.
import { chainLengthMax, clientHelloBytesMax, unauthenticatedBytesMax } from '#limits.ts';
import { itemsOf, loadOpenSsl, type OpenSsl, type Pointer } from './openssl.ts';

/**
 * How the other end proves who it is. With `certificate`, its input stays limited unless a CA has
 * signed that. With `login`, the limits of HTTP take over when the handshake ends.
 */
export type Authentication = 'certificate' | 'login';

export interface HandshakePolicy {
  readonly authentication: Authentication;
  /** `tls.chainBytes` */
  readonly chainBytes: number;
  /** Whether a chain is verified without regard to its dates. */
  readonly acceptsExpired: boolean;
}

/** From RFC 8446, appendix B, and from OpenSSL's headers. */
const handshakeRecord = 22;
const recordHeader = 0x100;
const recordHeaderBytes = 5;
const messageType = {
  helloRequest: 0,
  clientHello: 1,
  certificate: 11,
  finished: 20,
  keyUpdate: 24,
};
const messageHeaderBytes = 4;
const tls13 = 0x304;
const setMessageCallbackArgument = 16;
const setMaxCertList = 51;
const receivedShutdown = 2;
const sslLibrary = 20;
const reason = { dataLengthTooLong: 146, unexpectedMessage: 244 };
const noCheckTime = 0x200000;
const noCompressedCertificates = 1n << 33n;
const distributionPointsNid = 103;
const relativeName = 1;

/** Starts the OID of every field type. Only explicit curves have one, which RFC 5480 forbids. */
const fieldTypeOid = Buffer.from('2a8648ce3d01', 'hex');
const distributionPointsOid = Buffer.from('551d1f', 'hex');

/** An RSA 4096 key has 550. Checking a signature of a larger one can take 15 ms. */
const untrustedKeyBytesMax = 560;
/** Among all connections. An honest one updates its keys after gigabytes. */
const keyUpdateIntervalMsMin = 10;

/** A record of one byte costs almost as much as one of this size, so it counts as one. */
const recordBytesMin = 512;
/** In place of the bytes that a connection may still send. */
const unlimited = 0;

/** The certificates in the body of a Certificate message. OpenSSL checks its form later. */
const certificatesIn = (body: Buffer, version: number): readonly Buffer[] => {
  const numberAt = (at: number, bytes: number): number =>
    at + bytes <= body.length ? body.readUIntBE(at, bytes) : 0;
  const certificates: Buffer[] = [];
  // TLS 1.3 adds a request context before the list, and extensions after each certificate.
  let offset = version === tls13 ? numberAt(0, 1) + 4 : 3;
  while (offset < body.length && certificates.length <= chainLengthMax) {
    const end = offset + 3 + numberAt(offset, 3);
    certificates.push(body.subarray(offset + 3, end));
    offset = version === tls13 ? end + 2 + numberAt(end, 2) : end;
  }
  return certificates;
};

/** OpenSSL copies the issuer's name for each. RFC 5280, 4.2.1.13 advises against them. */
const hasRelativeDistributionPoint = (ssl: OpenSsl, der: Buffer): boolean => {
  if (!der.includes(distributionPointsOid)) return false;
  const { address, decode } = ssl.koffi;
  const certificate = ssl.parse(null, [address(der)], der.length);
  const points = certificate && ssl.parseExtension(certificate, distributionPointsNid, null, null);
  // A DIST_POINT starts with a pointer to its name, and that starts with its type.
  const isFound = itemsOf(ssl, points)
    .map((point) => decode(point, 'void *'))
    .some((name) => name && decode(name, 'int') === relativeName);
  ssl.freePoints(points);
  ssl.free(certificate);
  return isFound;
};

let lastKeyUpdateMs = -Infinity;

const isCostly = (ssl: OpenSsl, message: Buffer, version: number): boolean => {
  const body = message.subarray(messageHeaderBytes);
  switch (message.readUInt8()) {
    case messageType.clientHello:
      return body.length > clientHelloBytesMax;
    case messageType.certificate: {
      const chain = certificatesIn(body, version);
      if (chain.length > chainLengthMax || body.includes(fieldTypeOid)) return true;
      return chain.some((der) => hasRelativeDistributionPoint(ssl, der));
    }
    case messageType.keyUpdate:
      if (performance.now() - lastKeyUpdateMs < keyUpdateIntervalMsMin) return true;
      lastKeyUpdateMs = performance.now();
      return false;
    default:
      return false;
  }
};

/**
 * Ends a connection from a callback, which cannot return an error. OpenSSL reads no further after
 * a shutdown, and Node then finds the queued error and reports it on the socket.
 */
const abort = (ssl: OpenSsl, connection: Pointer, reasonCode: number): void => {
  ssl.setShutdown(connection, receivedShutdown);
  ssl.newError();
  ssl.setError(sslLibrary, reasonCode, null);
};

/**
 * The count is kept in the argument that OpenSSL passes to the connection's callback. A table of
 * our own would leak, because nothing tells us when a connection is freed.
 */
const setBytesLeft = (ssl: OpenSsl, connection: Pointer, bytes: number): void =>
  void ssl.controlConnection(connection, setMessageCallbackArgument, 0, bytes);

const countRecord = (
  ssl: OpenSsl,
  connection: Pointer,
  header: Buffer,
  bytesLeft: number,
): void => {
  // A header ends with the length of its record, also the shorter one of SSL 2.
  const bytes = Math.max(
    recordHeaderBytes + header.readUInt16BE(header.length - 2),
    recordBytesMin,
  );
  if (bytes < bytesLeft) setBytesLeft(ssl, connection, bytesLeft - bytes);
  else abort(ssl, connection, reason.dataLengthTooLong);
};

/** OpenSSL also reports success if there was no certificate to verify. */
const isVerified = (ssl: OpenSsl, connection: Pointer): boolean =>
  ssl.peerCertificateOf(connection) !== null && ssl.verifyResultOf(connection) === 0;

type MessageArguments = [number, number, number, Pointer, number, Pointer, number];

/** OpenSSL calls this with the header of each record, and with each message before it parses it. */
const inputCallback = (ssl: OpenSsl, authentication: Authentication): Pointer =>
  ssl.callback(
    `void on_input_${authentication}(int, int, int, void *, size_t, void *, uintptr_t)`,
    (...[isSent, version, type, bytes, length, connection, bytesLeft]: MessageArguments) => {
      const isCounted = type === recordHeader && bytesLeft !== unlimited;
      if (isSent === 1 || !(isCounted || type === handshakeRecord)) return;
      const input = Buffer.from(ssl.koffi.view(bytes, length));
      if (isCounted) {
        countRecord(ssl, connection, input, bytesLeft);
      } else if (input[0] === messageType.helloRequest) {
        // A client would skip any number of these, and one record of zeros holds 4,096.
        abort(ssl, connection, reason.unexpectedMessage);
      } else if (input[0] === messageType.finished) {
        if (authentication === 'certificate' && !isVerified(ssl, connection)) return;
        setBytesLeft(ssl, connection, unlimited);
        ssl.watchConnection(connection, null);
      } else if (isCostly(ssl, input, version)) {
        // OpenSSL would parse this message even after `abort`. These bytes are invalid in any type.
        input.fill(0xff, messageHeaderBytes);
      }
    },
  );

/**
 * A valid chain may come with further certificates, which verification ignores. Node would still
 * convert them, as it follows issuers by name, and a malformed one could abort the process.
 */
const dropUnusedCertificates = (ssl: OpenSsl, store: Pointer): void => {
  const presented = ssl.presentedChainOf(store);
  const verified = itemsOf(ssl, ssl.verifiedChainOf(store));
  const [_leaf, ...issuers] = itemsOf(ssl, presented);
  for (const issuer of issuers) {
    if (!verified.includes(issuer)) ssl.free(ssl.removeItem(presented, issuer));
  }
};

/** OpenSSL calls this to verify a chain. A result of 1 lets the handshake continue. */
const chainCallback = (ssl: OpenSsl): Pointer => {
  // Node lets verification continue after an error, so OpenSSL would go on to the signatures, name
  // constraints and policies of a chain that no trusted CA has signed.
  const stopAtError = ssl.callback('int on_error(int, void *)', (isValid: number) => isValid);
  return ssl.callback('int on_chain(void *, void *)', (store: Pointer) => {
    ssl.setErrorListener(store, stopAtError);
    if (ssl.verify(store) === 1) {
      dropUnusedCertificates(ssl, store);
      return 1;
    }
    // Joining needs the handshake to continue. OpenSSL keeps the error, and Node reports it.
    return Number(ssl.encodeKey(ssl.keyOf(ssl.leafOf(store)), null) <= untrustedKeyBytesMax);
  });
};

/**
 * Returns a function that adds the checks to an `SSL_CTX`. Call it once in a process.
 *
 * @throws if koffi is missing, or this Node.js does not export its OpenSSL
 */
export const loadHandshakeChecks = (): ((context: Pointer, policy: HandshakePolicy) => void) => {
  const ssl = loadOpenSsl();
  const onInput = {
    certificate: inputCallback(ssl, 'certificate'),
    login: inputCallback(ssl, 'login'),
  };
  const onChain = chainCallback(ssl);
  // A flood of key updates would go unnoticed on a connection that is no longer watched. So the
  // first one, whose label in the key log ends in `_N`, turns the callback on again.
  const onKey = ssl.callback('void on_key(void *, char *)', (connection: Pointer, line: string) => {
    if (line.includes('_N ')) ssl.watchConnection(connection, onInput.certificate);
  });
  return (context, { authentication, chainBytes, acceptsExpired }) => {
    ssl.controlContext(context, setMaxCertList, chainBytes, 0);
    ssl.controlContext(
      context,
      setMessageCallbackArgument,
      0,
      chainBytes + unauthenticatedBytesMax,
    );
    // Some builds of Node.js offer RFC 8879, and a compressed chain would pass `isCostly`.
    ssl.setOptions(context, noCompressedCertificates);
    ssl.setVerifier(context, onChain, null);
    ssl.watchContext(context, onInput[authentication]);
    ssl.setKeyListener(context, onKey);
    if (acceptsExpired) ssl.setVerifyFlags(ssl.verifyParametersOf(context), noCheckTime);
  };
};

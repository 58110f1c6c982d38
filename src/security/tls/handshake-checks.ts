// Bounds what a TLS connection can cost before the other end is authenticated. A limit on size is
// not enough: a certificate of 1 KiB can take half a second to parse. Node.js has no options for
// this, and reads up to megabytes without running any JavaScript, so the checks are callbacks of
// its OpenSSL. Nothing here runs for the application data of an authenticated connection.
import type { TLSSocket } from 'node:tls';
import { chainLengthMax, clientHelloBytesMax, unauthenticatedBytesMax } from '#base/limits.ts';
import { itemsOf, loadOpenSsl, type OpenSsl, type Pointer } from './openssl.ts';

/** Reports what a connection without a verified certificate sends after its handshake. */
export interface InputMeter {
  /** Stops counting. */
  end(): void;
}

export interface HandshakePolicy {
  /** `tls.chainBytes` */
  readonly chainBytes: number;
  /** Whether a chain is verified without regard to its dates. */
  readonly acceptsExpired: boolean;
}

// From RFC 8446, appendix B.
const handshakeRecord = 22;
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
/** The sizes of the length fields in a Certificate message. */
const lengthBytes = { requestContext: 1, list: 3, certificate: 3, extensions: 2 };

// From OpenSSL's headers, where they have the names on the right.
const recordHeader = 0x100; // SSL3_RT_HEADER
const setMessageCallbackArgument = 16; // SSL_CTRL_SET_MSG_CALLBACK_ARG
const setMaxCertList = 51; // SSL_CTRL_SET_MAX_CERT_LIST
const receivedShutdown = 2; // SSL_RECEIVED_SHUTDOWN
const sslLibrary = 20; // ERR_LIB_SSL
const reason = { dataLengthTooLong: 146, unexpectedMessage: 244 }; // SSL_R_*
const noCheckTime = 0x200000; // X509_V_FLAG_NO_CHECK_TIME
const noCompressedCertificates = 1n << 33n; // SSL_OP_NO_RX_CERTIFICATE_COMPRESSION
const distributionPointsNid = 103; // NID_crl_distribution_points
const relativeName = 1; // The `type` of a DIST_POINT_NAME

/**
 * The OID prefix 1.2.840.10045.1, which appears only in a key that spells out its curve instead of
 * naming it. RFC 5480 forbids such keys, and parsing one can take half a second. The bytes are
 * searched for, because asking OpenSSL would cost that time, and another parser could overlook a
 * key in an unusual encoding that OpenSSL accepts.
 */
const fieldTypeOid = Buffer.from('2a8648ce3d01', 'hex');
/** The OID 2.5.29.31. A certificate without these bytes need not be parsed for that extension. */
const distributionPointsOid = Buffer.from('551d1f', 'hex');

/**
 * The largest key of an untrusted certificate, as DER. The handshake checks a signature with it,
 * which can take 15 ms for a huge key. RSA 4096, with 550 bytes, still fits.
 */
const untrustedKeyBytesMax = 560;
/**
 * Each key update makes OpenSSL derive new keys, so a flood of them would occupy the process.
 * Connections can share one limit, because an honest one updates its keys only after gigabytes.
 */
const keyUpdateIntervalMsMin = 10;

/**
 * A smaller record counts as this many bytes, because it takes almost as long to process. Otherwise
 * a sender could get far more work out of its limit with records of one byte.
 */
const recordBytesMin = 512;
/** The value of `bytesLeft` for a connection whose input is no longer counted. */
const unlimited = 0;

/** The certificates in the body of a Certificate message. OpenSSL checks its form later. */
const certificatesIn = (body: Buffer, version: number): readonly Buffer[] => {
  const numberAt = (at: number, bytes: number): number =>
    at + bytes <= body.length ? body.readUIntBE(at, bytes) : 0;
  const certificates: Buffer[] = [];
  /** The offset after a field that begins with its own length. */
  const endOfField = (at: number, prefixBytes: number): number =>
    at + prefixBytes + numberAt(at, prefixBytes);
  // TLS 1.3 adds a request context before the list, and extensions after each certificate.
  const listStart = version === tls13 ? endOfField(0, lengthBytes.requestContext) : 0;
  let offset = listStart + lengthBytes.list;
  // One certificate beyond the limit is enough for the caller to refuse the chain.
  while (offset < body.length && certificates.length <= chainLengthMax) {
    const end = endOfField(offset, lengthBytes.certificate);
    certificates.push(body.subarray(offset + lengthBytes.certificate, end));
    offset = version === tls13 ? endOfField(end, lengthBytes.extensions) : end;
  }
  return certificates;
};

/**
 * Whether a certificate names a CRL distribution point relative to its issuer. OpenSSL copies the
 * issuer's name for each such point, so 16 KiB of them can take two seconds. Honest CAs have no
 * need for them: RFC 5280, 4.2.1.13 advises against them.
 */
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

/**
 * When the last key update was accepted, by `performance.now`. With one time for both kinds of
 * sender, an attacker could use up the limit, and a user's next update would close its connection.
 */
const lastKeyUpdateMs = { authenticated: -Infinity, unauthenticated: -Infinity };

/** Whether OpenSSL must not process a handshake message. Also records an accepted key update. */
const isCostly = (
  ssl: OpenSsl,
  message: Buffer,
  version: number,
  sender: keyof typeof lastKeyUpdateMs,
): boolean => {
  const body = message.subarray(messageHeaderBytes);
  switch (message.readUInt8()) {
    case messageType.clientHello:
      return body.length > clientHelloBytesMax;
    case messageType.certificate: {
      const chain = certificatesIn(body, version);
      if (chain.length > chainLengthMax || body.includes(fieldTypeOid)) return true;
      // This parses the certificates, so it must come after the check for explicit curves.
      return chain.some((der) => hasRelativeDistributionPoint(ssl, der));
    }
    case messageType.keyUpdate:
      if (performance.now() - lastKeyUpdateMs[sender] < keyUpdateIntervalMsMin) return true;
      lastKeyUpdateMs[sender] = performance.now();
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

const stopCounting = (ssl: OpenSsl, connection: Pointer): void => {
  setBytesLeft(ssl, connection, unlimited);
  ssl.watchConnection(connection, null);
};

/**
 * The bytes that a record counts as. Its length is read from the end of the header, because a
 * header in the format of SSL 2 is shorter, and a fixed offset would be out of its bounds.
 */
const costOfRecord = (header: Buffer): number =>
  Math.max(recordHeaderBytes + header.readUInt16BE(header.length - 2), recordBytesMin);

/** OpenSSL also reports success if there was no certificate to verify. */
const isVerified = (ssl: OpenSsl, connection: Pointer): boolean =>
  ssl.peerCertificateOf(connection) !== null && ssl.verifyResultOf(connection) === 0;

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
    // A joining node has only a self-signed certificate, so the handshake must be able to go on.
    // This grants no trust: OpenSSL keeps the error, and `socket.authorized` stays false.
    const keyBytes = ssl.encodeKey(ssl.keyOf(ssl.leafOf(store)), null);
    return keyBytes <= untrustedKeyBytesMax ? 1 : 0;
  });
};

/** What OpenSSL passes to the callback of `SSL_CTX_set_msg_callback`. */
type MessageArguments = [
  isSent: number,
  version: number,
  type: number,
  bytes: Pointer,
  length: number,
  connection: Pointer,
  bytesLeft: number,
];

interface MeteredConnection {
  readonly socket: TLSSocket;
  readonly onRecord: (bytes: number) => void;
}

/**
 * The callbacks that all TLS contexts share. Create only one in a process: its callbacks stay
 * registered with koffi, which refuses a second registration of their type names.
 */
export class HandshakeChecks {
  readonly #ssl = loadOpenSsl();
  readonly #onInput: Pointer;
  readonly #onChain: Pointer;
  readonly #onKey: Pointer;
  readonly #metered = new Map<Pointer, MeteredConnection>();
  /** The latest handshake that ended unverified, and the content of the other end's Finished. */
  #lastUnverified: { readonly connection: Pointer; readonly finished: Buffer } | undefined;

  /** @throws if koffi is missing, or this Node.js does not export its OpenSSL */
  constructor() {
    const ssl = this.#ssl;
    // OpenSSL calls this with the header of each record, and with each message before it parses it.
    this.#onInput = ssl.callback(
      'void on_input(int, int, int, void *, size_t, void *, uintptr_t)',
      (...[isSent, version, type, bytes, length, connection, bytesLeft]: MessageArguments) => {
        const isCounted = type === recordHeader && bytesLeft !== unlimited;
        if (isSent === 1 || !(isCounted || type === handshakeRecord)) return;
        const input = Buffer.from(ssl.koffi.view(bytes, length));
        if (isCounted) this.#countRecord(connection, costOfRecord(input), bytesLeft);
        else this.#checkMessage(connection, input, version, bytesLeft);
      },
    );
    this.#onChain = chainCallback(ssl);
    // A flood of key updates would go unnoticed on a connection that is no longer watched. So the
    // first one, whose label in the key log ends in `_N`, turns the callback on again.
    this.#onKey = ssl.callback(
      'void on_key(void *, char *)',
      (connection: Pointer, line: string) => {
        if (line.includes('_N ')) ssl.watchConnection(connection, this.#onInput);
      },
    );
  }

  /** Adds the checks to an `SSL_CTX`. */
  install(context: Pointer, { chainBytes, acceptsExpired }: HandshakePolicy): void {
    const ssl = this.#ssl;
    const inputBytes = chainBytes + unauthenticatedBytesMax;
    ssl.controlContext(context, setMaxCertList, chainBytes, 0);
    ssl.controlContext(context, setMessageCallbackArgument, 0, inputBytes);
    // Some builds of Node.js offer RFC 8879, and a compressed chain would pass `isCostly`.
    ssl.setOptions(context, noCompressedCertificates);
    ssl.setVerifier(context, this.#onChain, null);
    ssl.watchContext(context, this.#onInput);
    ssl.setKeyListener(context, this.#onKey);
    if (acceptsExpired) ssl.setVerifyFlags(ssl.verifyParametersOf(context), noCheckTime);
  }

  /**
   * Leaves the input limit of a connection to the caller. Each record then calls `onRecord` with
   * the bytes that it counts as, and none closes the connection. Call it during 'secureConnection',
   * because only the latest handshake is remembered.
   * @returns undefined if the other end has a verified certificate, and so has no limit
   */
  takeMeter(socket: TLSSocket, onRecord: (bytes: number) => void): InputMeter | undefined {
    // Node does not reveal which `SSL` belongs to a socket. The Finished message links them: both
    // our callback and Node have seen it, and it differs for every handshake.
    const last = this.#lastUnverified;
    if (last === undefined || !socket.getPeerFinished()?.equals(last.finished)) return undefined;
    const { connection } = last;
    this.#metered.set(connection, { socket, onRecord });
    // Once a socket is destroyed, its `SSL` may be freed and the address reused. Without the
    // checks below, we could write to freed memory or change the limit of another connection.
    socket.once('close', () => {
      if (this.#metered.get(connection)?.socket === socket) this.#metered.delete(connection);
    });
    return {
      end: () => {
        if (!socket.destroyed) stopCounting(this.#ssl, connection);
      },
    };
  }

  #countRecord(connection: Pointer, bytes: number, bytesLeft: number): void {
    const metered = this.#metered.get(connection);
    if (metered?.socket.destroyed === false) metered.onRecord(bytes);
    else if (bytes < bytesLeft) setBytesLeft(this.#ssl, connection, bytesLeft - bytes);
    else abort(this.#ssl, connection, reason.dataLengthTooLong);
  }

  #checkMessage(connection: Pointer, message: Buffer, version: number, bytesLeft: number): void {
    const ssl = this.#ssl;
    const sender = bytesLeft === unlimited ? 'authenticated' : 'unauthenticated';
    if (message[0] === messageType.helloRequest) {
      // As a client, OpenSSL skips any number of these. A record of zeros holds 4,096, and each
      // would run this callback, so a hostile server could keep the process busy with few bytes.
      abort(ssl, connection, reason.unexpectedMessage);
    } else if (message[0] === messageType.finished) {
      // A copy, because `message` is a view of a buffer that OpenSSL reuses.
      const finished = Buffer.from(message.subarray(messageHeaderBytes));
      if (isVerified(ssl, connection)) {
        this.#lastUnverified = undefined;
        stopCounting(ssl, connection);
      } else {
        this.#lastUnverified = { connection, finished };
      }
    } else if (isCostly(ssl, message, version, sender)) {
      // `abort` stops only later input, so OpenSSL would still parse this message. Overwriting its
      // body in OpenSSL's buffer makes the parser fail at once, which ends the connection.
      message.fill(0xff, messageHeaderBytes);
    }
  }
}

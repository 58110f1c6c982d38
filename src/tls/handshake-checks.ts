// Bounds what a TLS connection can cost before the other end is authenticated. A limit on size is
// not enough: a certificate of 1 KiB can take half a second to parse. Node.js has no options for
// this, and reads up to megabytes without running any JavaScript, so the checks are callbacks of
// its OpenSSL. Nothing here runs for the application data of an authenticated connection.
import type { TLSSocket } from 'node:tls';
import { chainLengthMax, clientHelloBytesMax, unauthenticatedBytesMax } from '#limits.ts';
import { itemsOf, loadOpenSsl, type OpenSsl, type Pointer } from './openssl.ts';

/** Controls how much a connection without a verified certificate may send after its handshake. */
export interface InputMeter {
  /** Replaces the number of bytes that are left. */
  allow(bytes: number): void;
  /** Stops counting. */
  end(): void;
}

export interface HandshakePolicy {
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

/** Kept apart, or an attacker's key updates would close the connections of users. */
const lastKeyUpdateMs = { authenticated: -Infinity, unauthenticated: -Infinity };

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

/** A header ends with the length of its record, also the shorter one of SSL 2. */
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
    // Joining needs the handshake to continue. OpenSSL keeps the error, and Node reports it.
    return Number(ssl.encodeKey(ssl.keyOf(ssl.leafOf(store)), null) <= untrustedKeyBytesMax);
  });
};

type MessageArguments = [number, number, number, Pointer, number, Pointer, number];

interface MeteredConnection {
  readonly socket: TLSSocket;
  readonly onExhausted: () => void;
}

/** A process can have only one, because its callbacks are never unregistered. */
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
        if (isCounted) this.#countRecord(connection, bytesLeft - costOfRecord(input));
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
   * Takes over the limit of a connection whose handshake has just ended. Each record beyond the
   * limit then calls `onExhausted`, instead of closing it. Undefined if it has no limit.
   */
  takeMeter(socket: TLSSocket, onExhausted: () => void): InputMeter | undefined {
    // Node does not reveal a socket's `SSL`, but no two handshakes have the same Finished.
    const last = this.#lastUnverified;
    if (last === undefined || !socket.getPeerFinished()?.equals(last.finished)) return undefined;
    const { connection } = last;
    this.#metered.set(connection, { socket, onExhausted });
    // The `SSL` of a destroyed socket may be freed, and its address may belong to another.
    socket.once('close', () => {
      if (this.#metered.get(connection)?.socket === socket) this.#metered.delete(connection);
    });
    return {
      allow: (bytes) => {
        if (!socket.destroyed) setBytesLeft(this.#ssl, connection, bytes);
      },
      end: () => {
        if (!socket.destroyed) stopCounting(this.#ssl, connection);
      },
    };
  }

  #countRecord(connection: Pointer, bytesLeft: number): void {
    const metered = this.#metered.get(connection);
    if (bytesLeft > 0) setBytesLeft(this.#ssl, connection, bytesLeft);
    else if (metered?.socket.destroyed === false) metered.onExhausted();
    else abort(this.#ssl, connection, reason.dataLengthTooLong);
  }

  #checkMessage(connection: Pointer, message: Buffer, version: number, bytesLeft: number): void {
    const ssl = this.#ssl;
    const sender = bytesLeft === unlimited ? 'authenticated' : 'unauthenticated';
    if (message[0] === messageType.helloRequest) {
      // A client would skip any number of these, and one record of zeros holds 4,096.
      abort(ssl, connection, reason.unexpectedMessage);
    } else if (message[0] === messageType.finished) {
      const finished = Buffer.from(message.subarray(messageHeaderBytes));
      this.#lastUnverified = isVerified(ssl, connection) ? undefined : { connection, finished };
      if (this.#lastUnverified === undefined) stopCounting(ssl, connection);
    } else if (isCostly(ssl, message, version, sender)) {
      // OpenSSL would parse this message even after `abort`. These bytes are invalid in any type.
      message.fill(0xff, messageHeaderBytes);
    }
  }
}

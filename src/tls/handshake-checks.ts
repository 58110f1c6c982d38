// Bounds what one TLS handshake can cost before the other end is authenticated. A limit on size is
// not enough: a certificate of 1 KiB can take half a second to parse. Node.js has no options for
// this, so it calls Node's OpenSSL through koffi. Nothing here runs for application data.
import { loadKoffi } from '#io/system-call.ts';
import { chainLengthMax, clientHelloBytesMax } from '#limits.ts';

/** From RFC 8446, appendix B, and from OpenSSL's headers. */
const handshakeRecord = 22;
const messageType = { clientHello: 1, certificate: 11, finished: 20, keyUpdate: 24 };
const messageHeaderBytes = 4;
const tls13 = 0x304;
const setMaxCertList = 51;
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

const loadOpenSsl = () => {
  const koffi = loadKoffi();
  const ssl = koffi.load(null);
  const declare = (definition: string) => ssl.func(definition);
  return {
    koffi,
    callback: (type: string, listener: (...values: never[]) => unknown): bigint =>
      koffi.register(listener, koffi.pointer(koffi.proto(type))),
    control: declare('long SSL_CTX_ctrl(void *, int, long, void *)'),
    setOptions: declare('uint64_t SSL_CTX_set_options(void *, uint64_t)'),
    setVerifier: declare('void SSL_CTX_set_cert_verify_callback(void *, void *, void *)'),
    setKeyListener: declare('void SSL_CTX_set_keylog_callback(void *, void *)'),
    watchContext: declare('void SSL_CTX_set_msg_callback(void *, void *)'),
    watchConnection: declare('void SSL_set_msg_callback(void *, void *)'),
    setErrorListener: declare('void X509_STORE_CTX_set_verify_cb(void *, void *)'),
    verify: declare('int X509_verify_cert(void *)'),
    leafOf: declare('void *X509_STORE_CTX_get0_cert(void *)'),
    keyOf: declare('void *X509_get_X509_PUBKEY(void *)'),
    encodeKey: declare('int i2d_X509_PUBKEY(void *, void *)'),
    parse: declare('void *d2i_X509(void *, void **, long)'),
    free: declare('void X509_free(void *)'),
    parseExtension: declare('void *X509_get_ext_d2i(void *, int, void *, void *)'),
    freePoints: declare('void CRL_DIST_POINTS_free(void *)'),
    countOf: declare('int OPENSSL_sk_num(void *)'),
    itemOf: declare('void *OPENSSL_sk_value(void *, int)'),
  };
};

type OpenSsl = ReturnType<typeof loadOpenSsl>;

/** OpenSSL copies the issuer's name for each. RFC 5280, 4.2.1.13 advises against them. */
const hasRelativeDistributionPoint = (ssl: OpenSsl, der: Buffer): boolean => {
  if (!der.includes(distributionPointsOid)) return false;
  const { address, decode } = ssl.koffi;
  const certificate = ssl.parse(null, [address(der)], der.length);
  const points = certificate && ssl.parseExtension(certificate, distributionPointsNid, null, null);
  // A DIST_POINT starts with a pointer to its name, and that starts with its type.
  const isFound = Array.from({ length: ssl.countOf(points) }, (_, index) =>
    decode(ssl.itemOf(points, index), 'void *'),
  ).some((name) => name && decode(name, 'int') === relativeName);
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

type MessageArguments = [number, number, number, bigint, number | bigint, bigint];

/**
 * Returns a function that adds the checks to an `SSL_CTX`. Call it once in a process.
 *
 * @throws if koffi is missing, or this Node.js does not export its OpenSSL
 */
export const loadHandshakeChecks = (): ((context: bigint, chainBytes: number) => void) => {
  const ssl = loadOpenSsl();
  // OpenSSL shows each message before it parses it. The listener cannot return an error, so it
  // overwrites a costly message with bytes that are invalid in every type.
  const onMessage = ssl.callback(
    'void OnMessage(int, int, int, void *, size_t, void *, void *)',
    (...[isSent, version, record, bytes, length, connection]: MessageArguments) => {
      if (isSent === 1 || record !== handshakeRecord) return;
      const message = Buffer.from(ssl.koffi.view(bytes, Number(length)));
      if (message[0] === messageType.finished) ssl.watchConnection(connection, null);
      else if (isCostly(ssl, message, version)) message.fill(0xff, messageHeaderBytes);
    },
  );
  // A connection is watched again after its first key update, whose label ends in `_N`.
  const onKey = ssl.callback('void OnKey(void *, char *)', (connection: bigint, line: string) => {
    if (line.includes('_N ')) ssl.watchConnection(connection, onMessage);
  });
  // Node lets verification continue after an error, so OpenSSL would go on to the signatures, name
  // constraints and policies of a chain that no trusted CA has signed.
  const stopAtError = ssl.callback('int OnError(int, void *)', (isValid: number) => isValid);
  // The handshake may continue after an error. OpenSSL keeps it, and Node then reports it.
  const onChain = ssl.callback('int OnChain(void *, void *)', (store: bigint) => {
    ssl.setErrorListener(store, stopAtError);
    if (ssl.verify(store) === 1) return 1;
    return Number(ssl.encodeKey(ssl.keyOf(ssl.leafOf(store)), null) <= untrustedKeyBytesMax);
  });
  return (context, chainBytes) => {
    ssl.control(context, setMaxCertList, chainBytes, null);
    // Some builds of Node.js offer RFC 8879, and a compressed chain would pass `isCostly`.
    ssl.setOptions(context, noCompressedCertificates);
    ssl.setVerifier(context, onChain, null);
    ssl.watchContext(context, onMessage);
    ssl.setKeyListener(context, onKey);
  };
};

// Just enough of TLS 1.3 (RFC 8446) for an attacker: X25519 and AES-256-GCM, as client or server.
// Node's own TLS cannot play this part, because it parses the certificates that it sends, and
// chooses the size of its records. Nothing that the other end sends is verified.
import {
  constants,
  createCipheriv,
  createDecipheriv,
  createHash,
  createHmac,
  createPublicKey,
  diffieHellman,
  generateKeyPairSync,
  hash,
  type KeyObject,
  randomBytes,
  sign,
} from 'node:crypto';
import { connect, type Socket } from 'node:net';

/** Any bytes as certificates, leaf first, and the key that signs the handshake. */
export interface RawIdentity {
  readonly chain: readonly Buffer[];
  readonly key: KeyObject;
}

export const recordType = { changeCipherSpec: 20, alert: 21, handshake: 22, data: 23 };
const messageType = {
  clientHello: 1,
  serverHello: 2,
  encryptedExtensions: 8,
  certificate: 11,
  certificateVerify: 15,
  finished: 20,
  messageHash: 254,
};
const extensionType = { groups: 10, signatures: 13, alpn: 16, versions: 43, keyShare: 51 };

const hex = (text: string): Buffer => Buffer.from(text, 'hex');
const [tls12, tls13, aes256Gcm, x25519] = [hex('0303'), hex('0304'), hex('1302'), hex('001d')];
const signatureSchemes: Readonly<Record<string, Buffer>> = {
  ec: hex('0403'),
  rsa: hex('0804'),
  ed25519: hex('0807'),
  'rsa-pss': hex('0809'),
};
const protocols = ['http/1.1', 'stockade-peer/1', 'stockade-join/1', 'stockade-meet/1'];
const fragmentBytesMax = 16_384;
const tagBytes = 16;
const digestBytes = 48;

/** The parts, after their total length. */
const vector = (lengthBytes: number, ...parts: readonly Buffer[]): Buffer => {
  const bytes = Buffer.concat([Buffer.alloc(lengthBytes), ...parts]);
  bytes.writeUIntBE(bytes.length - lengthBytes, 0, lengthBytes);
  return bytes;
};

const extension = (type: number, ...parts: readonly Buffer[]): Buffer =>
  Buffer.concat([Buffer.of(0, type), vector(2, ...parts)]);

const alpnExtension = (names: readonly string[]): Buffer =>
  extension(extensionType.alpn, vector(2, ...names.map((name) => vector(1, Buffer.from(name)))));

/** A record that is not encrypted. */
export const plainRecord = (type: number, content: Buffer): Buffer =>
  Buffer.concat([Buffer.of(type), tls12, vector(2, content)]);

const hmac = (key: Buffer, data: Buffer): Buffer => createHmac('sha384', key).update(data).digest();

/** HKDF-Expand-Label with SHA-384 (7.1). */
export const expand = (
  secret: Buffer,
  label: string,
  length: number,
  context: Buffer = Buffer.of(),
): Buffer => {
  const parts = [
    Buffer.of(0, length),
    vector(1, Buffer.from(`tls13 ${label}`)),
    vector(1, context),
  ];
  return hmac(secret, Buffer.concat([...parts, Buffer.of(1)])).subarray(0, length);
};

const zeros = Buffer.alloc(digestBytes);
const nextSecret = (secret: Buffer, input: Buffer): Buffer =>
  hmac(expand(secret, 'derived', digestBytes, hash('sha384', '', 'buffer')), input);

const ownShare = generateKeyPairSync('x25519');
const ownSpki = ownShare.publicKey.export({ type: 'spki', format: 'der' });
const sharePrefix = Buffer.concat([x25519, hex('0020')]);
const shareEntry = Buffer.concat([sharePrefix, ownSpki.subarray(-32)]);

const handshakeSecretFor = (hello: Buffer): Buffer => {
  const start = hello.lastIndexOf(sharePrefix) + sharePrefix.length;
  const x = hello.toString('base64url', start, start + 32);
  const publicKey = createPublicKey({ format: 'jwk', key: { kty: 'OKP', crv: 'X25519', x } });
  return nextSecret(
    hmac(zeros, zeros),
    diffieHellman({ privateKey: ownShare.privateKey, publicKey }),
  );
};

/** Protects the records of one direction (5.2). */
class TrafficKeys {
  readonly finishedKey: Buffer;
  readonly #key: Buffer;
  readonly #iv: Buffer;
  #sequence = 0;

  constructor(secret: Buffer) {
    this.finishedKey = expand(secret, 'finished', digestBytes);
    this.#key = expand(secret, 'key', 32);
    this.#iv = expand(secret, 'iv', 12);
  }

  seal(type: number, content: Buffer): Buffer {
    const length = content.length + 1 + tagBytes;
    const header = Buffer.of(recordType.data, ...tls12, length >> 8, length);
    const cipher = createCipheriv('aes-256-gcm', this.#key, this.#nextNonce()).setAAD(header);
    const body = cipher.update(Buffer.concat([content, Buffer.of(type)]));
    return Buffer.concat([header, body, cipher.final(), cipher.getAuthTag()]);
  }

  /** The content of a record's body, followed by its type. */
  open(body: Buffer): Buffer {
    const decipher = createDecipheriv('aes-256-gcm', this.#key, this.#nextNonce());
    return decipher.update(body.subarray(0, -tagBytes));
  }

  #nextNonce(): Buffer {
    const nonce = Buffer.from(this.#iv);
    nonce.writeInt32BE(nonce.readInt32BE(8) ^ this.#sequence++, 8);
    return nonce;
  }
}

/** One end of a connection. Its methods reject if the other end closes or sends an alert. */
export class RawTls {
  readonly socket: Socket;
  readonly #chunks: AsyncIterator<Buffer>;
  #transcript = createHash('sha384');
  #input = Buffer.of();
  #receiving: TrafficKeys | undefined;
  #sending: TrafficKeys | undefined;

  constructor(socket: Socket) {
    this.socket = socket.setNoDelay().on('error', () => undefined);
    this.#chunks = socket[Symbol.asyncIterator]();
  }

  static dial(port: number): RawTls {
    return new RawTls(connect(port, '127.0.0.1'));
  }

  [Symbol.dispose](): void {
    this.socket.destroy();
  }

  /** Resolves when all of the handshake is sent. The server must ask for a certificate. */
  async handshakeAsClient(identity: RawIdentity | undefined): Promise<void> {
    const extensions = vector(
      2,
      extension(extensionType.versions, vector(1, tls13)),
      extension(extensionType.groups, vector(2, x25519)),
      extension(extensionType.signatures, vector(2, ...Object.values(signatureSchemes))),
      extension(extensionType.keyShare, vector(2, shareEntry)),
      alpnExtension(protocols),
    );
    const choices = [vector(2, aes256Gcm), vector(1, Buffer.of(0)), extensions];
    this.#sendMessage(messageType.clientHello, tls12, randomBytes(32), vector(1), ...choices);
    const secret = handshakeSecretFor(await this.#receiveUntil(messageType.serverHello));
    const keys = this.#keys(secret, 'hs');
    this.#receiving = keys.server;
    await this.#receiveUntil(messageType.finished);
    const application = this.#keys(nextSecret(secret, zeros), 'ap');
    this.#sending = keys.client;
    this.#sendProof(identity, 'client', keys.client);
    this.#sending = application.client;
    this.#receiving = application.server;
  }

  /** Resolves when the client has sent its Finished. */
  async handshakeAsServer(identity: RawIdentity): Promise<void> {
    // A node offers only a post-quantum key at first, so it has to be asked again (4.1.4).
    const firstHello = await this.#receiveUntil(messageType.clientHello);
    const summary = Buffer.concat([Buffer.of(messageType.messageHash), vector(3, this.#digest())]);
    this.#transcript = createHash('sha384').update(summary);
    this.#sendServerHello(firstHello, hash('sha256', 'HelloRetryRequest', 'buffer'), x25519);
    const hello = await this.#receiveUntil(messageType.clientHello);
    this.#sendServerHello(hello, randomBytes(32), shareEntry);
    const secret = handshakeSecretFor(hello);
    const keys = this.#keys(secret, 'hs');
    this.#sending = keys.server;
    this.#receiving = keys.client;
    const offered = protocols.filter((name) => hello.includes(name));
    this.#sendMessage(messageType.encryptedExtensions, vector(2, alpnExtension(offered)));
    this.#sendProof(identity, 'server', keys.server);
    const application = this.#keys(nextSecret(secret, zeros), 'ap');
    await this.#receiveUntil(messageType.finished);
    this.#sending = application.server;
    this.#receiving = application.client;
  }

  /** Sends `content` in records that hold `fragmentBytes` each. */
  send(type: number, content: Buffer, fragmentBytes = fragmentBytesMax): void {
    const records: Buffer[] = [];
    for (let at = 0; at < content.length; at += fragmentBytes) {
      const fragment = content.subarray(at, at + fragmentBytes);
      records.push(this.#sending?.seal(type, fragment) ?? plainRecord(type, fragment));
    }
    this.socket.write(Buffer.concat(records));
  }

  /** The content of the next record of this type. */
  async receive(wantedType: number): Promise<Buffer> {
    for (;;) {
      const header = await this.#read(5);
      const body = await this.#read(header.readUInt16BE(3));
      const opened = header[0] === recordType.data ? this.#receiving?.open(body) : undefined;
      const type = opened?.at(-1) ?? header[0];
      const content = opened?.subarray(0, -1) ?? body;
      if (type === wantedType) return content;
      if (type === recordType.alert) throw new Error(`alert ${content[1]}`);
    }
  }

  async #read(bytes: number): Promise<Buffer> {
    while (this.#input.length < bytes) {
      const { done, value } = await this.#chunks.next();
      if (done) throw new Error('the connection was closed');
      this.#input = Buffer.concat([this.#input, value]);
    }
    const taken = this.#input.subarray(0, bytes);
    this.#input = this.#input.subarray(bytes);
    return taken;
  }

  /** OpenSSL sends each message in a record of its own. */
  async #receiveUntil(type: number): Promise<Buffer> {
    for (;;) {
      const message = await this.receive(recordType.handshake);
      this.#transcript.update(message);
      if (message[0] === type) return message;
    }
  }

  #sendMessage(type: number, ...parts: readonly Buffer[]): void {
    const message = Buffer.concat([Buffer.of(type), vector(3, ...parts)]);
    this.#transcript.update(message);
    this.send(recordType.handshake, message);
  }

  #sendServerHello(clientHello: Buffer, random: Buffer, keyShare: Buffer): void {
    const start = 38;
    const sessionId = clientHello.subarray(start, start + 1 + clientHello.readUInt8(start));
    const extensions = vector(
      2,
      extension(extensionType.versions, tls13),
      extension(extensionType.keyShare, keyShare),
    );
    const choices = [aes256Gcm, Buffer.of(0), extensions];
    this.#sendMessage(messageType.serverHello, tls12, random, sessionId, ...choices);
  }

  /** Certificate, CertificateVerify and Finished (4.4). */
  #sendProof(identity: RawIdentity | undefined, role: string, keys: TrafficKeys): void {
    this.socket.cork();
    const entries = identity?.chain.flatMap((der) => [vector(3, der), vector(2)]) ?? [];
    this.#sendMessage(messageType.certificate, vector(1), vector(3, ...entries));
    if (identity !== undefined) {
      const { key } = identity;
      const context = Buffer.from(`${' '.repeat(64)}TLS 1.3, ${role} CertificateVerify\0`);
      const signature = sign(
        key.asymmetricKeyType === 'ed25519' ? null : 'sha256',
        Buffer.concat([context, this.#digest()]),
        { key, padding: constants.RSA_PKCS1_PSS_PADDING, saltLength: 32 },
      );
      const scheme = signatureSchemes[key.asymmetricKeyType ?? ''] ?? hex('0000');
      this.#sendMessage(messageType.certificateVerify, scheme, vector(2, signature));
    }
    this.#sendMessage(messageType.finished, hmac(keys.finishedKey, this.#digest()));
    this.socket.uncork();
  }

  #keys(secret: Buffer, stage: 'hs' | 'ap'): Record<'client' | 'server', TrafficKeys> {
    const keysOf = (side: string): TrafficKeys =>
      new TrafficKeys(expand(secret, `${side} ${stage} traffic`, digestBytes, this.#digest()));
    return { client: keysOf('c'), server: keysOf('s') };
  }

  #digest(): Buffer {
    return this.#transcript.copy().digest();
  }
}

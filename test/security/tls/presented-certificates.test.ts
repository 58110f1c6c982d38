// What each end of a real TLS connection learns of the other's certificates.
import assert from 'node:assert/strict';
import { X509Certificate } from 'node:crypto';
import { once } from 'node:events';
import { type TestContext, test } from 'node:test';
import { connect, createSecureContext, type TLSSocket } from 'node:tls';
import { collectGarbage } from '#base/io/garbage-collector.ts';
import { verifiedCertificate, verifiedChain } from '#security/tls/presented-certificates.ts';
import { listen } from './handshakes.ts';
import { issueHostile, peerCa, urisOf } from './hostile-certificates.ts';

const mib = 1024 * 1024;

/** Both ends present `cert`. Each call connects once, and returns what `read` finds at each end. */
const openPair = async (context: TestContext, identity: { cert: string; key: string }) => {
  const options = { ...identity, ca: peerCa.certificate };
  const { server, port } = await listen({ ...options, requestCert: true });
  context.after(() => server.close());
  const secureContext = createSecureContext(options);
  return async <Result>(read: (socket: TLSSocket) => Result): Promise<readonly Result[]> => {
    const client = connect({
      secureContext,
      checkServerIdentity: () => undefined,
      host: '127.0.0.1',
      port,
    });
    const [[accepted]] = await Promise.all([
      once(server, 'secureConnection'),
      once(client, 'secureConnect'),
    ]);
    const ends: readonly TLSSocket[] = [client, accepted];
    const results = ends.map(read);
    await Promise.all(ends.map((end) => once(end.destroy(), 'close')));
    return results;
  };
};

const fingerprintOf = (pem: string): string => new X509Certificate(pem).fingerprint256;

test('both ends read the chain, leaf first, as often as they like', async (context) => {
  const { certificate, key } = issueHostile();
  const handshake = await openPair(context, { cert: certificate + peerCa.certificate, key });
  const read = (socket: TLSSocket) =>
    [verifiedCertificate(socket), ...verifiedChain(socket), verifiedCertificate(socket)].map(
      (link) => link?.fingerprint256,
    );
  const expected = [certificate, certificate, peerCa.certificate, certificate].map(fingerprintOf);
  assert.deepEqual(await handshake(read), [expected, expected]);
});

test('a certificate cannot pose as another that it has in a field', async (context) => {
  const victim = issueHostile().certificate;
  const { certificate, key } = issueHostile({ names: urisOf(`x:\n${victim}`) });
  const handshake = await openPair(context, { cert: certificate, key });
  const found = await handshake((socket) => verifiedCertificate(socket)?.fingerprint256);
  assert.deepEqual(found, [certificate, certificate].map(fingerprintOf));
});

test('DOS-14 handshakes with large chains leave no memory behind', async (context) => {
  const { certificate, key } = issueHostile();
  const filler = issueHostile({ names: urisOf(`x:${'a'.repeat(25_000)}`) }).certificate;
  const handshake = await openPair(context, { cert: certificate + filler.repeat(3), key });
  const residentBytesAfter = async (handshakes: number): Promise<number> => {
    for (let count = 0; count < handshakes; count++) {
      await handshake((socket) => [verifiedCertificate(socket), verifiedChain(socket)]);
      if (count % 25 === 0) collectGarbage();
    }
    return process.memoryUsage.rss();
  };
  const warmBytes = await residentBytesAfter(50);
  // With getPeerX509Certificate(), it grows by about 100 MiB.
  const growthMib = ((await residentBytesAfter(200)) - warmBytes) / mib;
  context.diagnostic(`grew by ${growthMib.toFixed(0)} MiB`);
  assert.ok(growthMib < 30, `grew by ${growthMib} MiB`);
});

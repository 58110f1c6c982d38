// Join protocol messages and their signature.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { deriveGrantKey, verifyGrantSignature } from '#cluster/join/grant-key.ts';
import {
  decodeOffer,
  decodeRefusal,
  decodeRequest,
  decodeResponse,
  encodeOffer,
  encodeRefusal,
  encodeRequest,
  encodeResponse,
  type JoinRequest,
  joinProofDigest,
} from '#cluster/join/join-messages.ts';
import { encodeUnchecked } from '#test/protocol/unchecked.ts';
import { fc } from '#test/support/seeded-fast-check.ts';

const request: JoinRequest = {
  cluster: '0'.repeat(32),
  name: 'n2',
  storeId: '1'.repeat(32),
  peerAddress: 'n2.lan:4002',
  apiUrl: 'https://n2.lan:4001',
  peerRequest: 'peer csr\n',
  httpsRequest: 'https csr\n',
  probe: Buffer.alloc(16, 1),
  signature: Buffer.alloc(64, 2),
};

test('join messages match join.proto and round-trip', () => {
  const asRequest = encodeUnchecked('join', 'JoinRequest', {
    format: 1,
    ...request,
  });
  assert.deepEqual(encodeRequest(request), asRequest);
  assert.deepEqual(decodeRequest(encodeRequest(request)), { kind: 'ok', value: request });

  const response = {
    peerCertificate: 'a',
    peerCa: 'b',
    httpsCertificate: 'c',
    clientCa: 'd',
    authFile: '[]',
    clusterRecord: Buffer.from([8, 1]),
  };
  const asResponse = encodeUnchecked('join', 'JoinResponse', {
    format: 1,
    ...response,
  });
  assert.deepEqual(encodeResponse(response), asResponse);
  assert.deepEqual(decodeResponse(encodeResponse(response)), { kind: 'ok', value: response });

  const refusal = { code: 'unreachable', message: 'no', hint: 'try' };
  const asRefusal = encodeUnchecked('join', 'JoinRefusal', { format: 1, ...refusal });
  assert.deepEqual(encodeRefusal(refusal), asRefusal);
  assert.deepEqual(decodeRefusal(encodeRefusal(refusal)), { kind: 'ok', value: refusal });

  const asOffer = encodeUnchecked('join', 'JoinOffer', { format: 1, ca: 'pem' });
  assert.deepEqual(encodeOffer('pem'), asOffer);
  assert.deepEqual(decodeOffer(encodeOffer('pem')), { kind: 'ok', value: 'pem' });
});

test('FRM-06 corrupt or random input is reported as malformed and never throws', async () => {
  const encoded = encodeRequest(request);
  for (let length = 0; length < encoded.length; length++)
    decodeRequest(encoded.subarray(0, length));
  await fc.assert(
    fc.property(fc.uint8Array({ maxLength: 200 }), (input) => {
      for (const decode of [decodeRequest, decodeResponse, decodeRefusal, decodeOffer]) {
        decode(input);
      }
    }),
  );
  assert.equal(decodeRequest(encodeOffer('pem')).kind, 'ok');
  assert.equal(decodeRequest(Buffer.from('0802', 'hex')).kind, 'broken');
  assert.equal(decodeRequest(Buffer.from('08011a01611a0161', 'hex')).kind, 'broken');
});

test('a refusal contains only printable ASCII', () => {
  const refusal = decodeRefusal(
    encodeRefusal({ code: 'x', message: '\u001b[31mred\nline', hint: 'é' }),
  );
  assert.deepEqual(refusal.kind === 'ok' && refusal.value, {
    code: 'x',
    message: '?[31mred?line',
    hint: '?',
  });
});

test('a signature is bound to its grant, claim, key and connection', () => {
  const key = deriveGrantKey(Buffer.alloc(32, 7));
  const binding = Buffer.alloc(32, 9);
  const signature = key.sign(joinProofDigest(request, 'pin', binding));
  assert.ok(
    verifyGrantSignature(key.publicKey, joinProofDigest(request, 'pin', binding), signature),
  );

  const other = deriveGrantKey(Buffer.alloc(32, 8));
  assert.ok(
    !verifyGrantSignature(other.publicKey, joinProofDigest(request, 'pin', binding), signature),
  );
  assert.ok(!verifyGrantSignature('no key', joinProofDigest(request, 'pin', binding), signature));
  assert.ok(
    !verifyGrantSignature(
      key.publicKey,
      joinProofDigest(request, 'pin', Buffer.alloc(32)),
      signature,
    ),
  );
  assert.ok(
    !verifyGrantSignature(key.publicKey, joinProofDigest(request, 'another', binding), signature),
  );
  for (const field of Object.keys(request)) {
    if (field === 'signature') continue;
    const changed = { ...request, [field]: field === 'probe' ? Buffer.alloc(16) : 'changed' };
    assert.ok(
      !verifyGrantSignature(key.publicKey, joinProofDigest(changed, 'pin', binding), signature),
      field,
    );
  }
  // Moving a byte from one field to its neighbour is a change, too.
  const shifted = { ...request, cluster: `${request.cluster}n`, name: '2' };
  assert.notDeepEqual(
    joinProofDigest(shifted, 'pin', binding),
    joinProofDigest(request, 'pin', binding),
  );
});

test('key derivation matches the RFC 8032 test vector', () => {
  // RFC 8032, 7.1, TEST 1.
  const seed = Buffer.from(
    '9d61b19deffd5a60ba844af492ec2cc44449c5697b326919703bac031cae7f60',
    'hex',
  );
  const key = deriveGrantKey(seed);
  assert.equal(key.publicKey, 'd75a980182b10ab7d54bfed3c964073a0ee172f3daa62325af021a68f707511a');
  assert.match(key.sign(Buffer.alloc(0)).toString('hex'), /^e5564300c360ac72/);
});

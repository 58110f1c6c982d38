// When the certificates of the API end.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { testCertificate } from '#test/http/test-api-server.ts';
import { endsOfHttps } from '#tls/certificate-ends.ts';

test('the files are parsed once, however often a stranger asks whether the node is ready', () => {
  const { cert: certificate, key, ca } = testCertificate();
  const material = { certificate, key, clientCa: ca };
  const ends = endsOfHttps(material);
  assert.deepEqual(
    ends.map(({ name }) => name),
    ['https', 'client-ca'],
  );
  assert.equal(endsOfHttps(material), ends);
  assert.equal(endsOfHttps({ ...material, clientCa: undefined }).length, 1);
});

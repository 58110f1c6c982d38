// `connection` refuses options that cannot work, before anything is sent.
import assert from 'node:assert/strict';
import { X509Certificate } from 'node:crypto';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { rootCertificates } from 'node:tls';
import { inspect } from 'node:util';
import { newPrivateKey } from '#security/tls/build-certificate.ts';
import { temporaryDirectory } from '#test/db/support.ts';
import { Credentials } from '../../../clients/javascript/src/credentials.ts';
import { type ConnectionOptions, connection } from '../../../clients/javascript/src/index.ts';

const urls = 'https://db1:4001';
const [certificate = ''] = rootCertificates;
const otherKey = newPrivateKey();

test('an invalid option is named, and its value is never quoted', () => {
  const cases: readonly [ConnectionOptions, RegExp][] = [
    [{ urls: undefined }, /"urls" is missing/],
    [{ urls: [] }, /"urls" is missing/],
    [{ urls: ' , ' }, /"urls" is missing/],
    [{ urls: `${urls},http://secret:4001` }, /must begin with https/],
    [{ urls: 'secret:4001' }, /must begin with https/],
    [{ urls: 'https://admin:secret@db1' }, /no path, query or credentials/],
    [{ urls: 'https://db1?authToken=secret' }, /no path, query or credentials/],
    [{ urls, token: '' }, /"token" is empty/],
    [{ urls, token: 'secret\r\nHost: other' }, /"token"/],
    [{ urls, ca: '/secret/missing.crt' }, /"ca" is neither PEM text nor .*ENOENT/],
    [{ urls, ca: '' }, /"ca" is neither/],
    [{ urls, ca: import.meta.dirname }, /"ca" is neither/],
    [{ urls, ca: Buffer.from('secret') }, /"ca" is not in PEM format/],
    [{ urls, cert: certificate }, /both "cert" and "key"/],
    [{ urls, cert: certificate, key: '-----BEGIN secret' }, /"key" is not in PEM format/],
    [{ urls, cert: certificate, key: otherKey }, /its unencrypted key/],
    [{ urls, ca: '-----BEGIN CERTIFICATE-----' }, /"ca" .* is cut off/],
    [{ urls, ca: certificate + certificate.slice(0, 200) }, /"ca" .* is cut off/],
    [
      { urls, ca: certificate.replace(/\n.+\n/, '\n') },
      /"ca" has no certificate, or a damaged one/,
    ],
    [{ urls, ca: otherKey }, /"ca" has no certificate/],
    [{ urls, timeoutMs: 0 }, /"timeoutMs" must be an integer/],
    [{ urls, timeoutMs: Infinity }, /"timeoutMs" must be an integer/],
    [{ urls, concurrency: Number.NaN }, /"concurrency" must be an integer/],
  ];
  for (const [options, message] of cases) {
    assert.throws(() => connection(options), { code: 'OPTION_INVALID', message });
    assert.throws(
      () => connection(options),
      (error) => !inspect(error).includes('secret'),
    );
  }
});

test('a token and PEM may come from files with a byte order mark, or in UTF-16', async (t) => {
  const path = join(temporaryDirectory(t), 'ca.crt');
  for (const encode of [
    (text: string) => Buffer.from(`\ufeff${text}\r\n`),
    (text: string) => Buffer.from(`\ufeff${text}\r\n`, 'utf16le'),
    (text: string) => Buffer.from(`\ufeff${text}\r\n`, 'utf16le').swap16(),
  ]) {
    writeFileSync(path, encode(certificate));
    for (const ca of [path, encode(certificate), String(encode(certificate))]) {
      const credentials = new Credentials({ urls, ca, token: () => String(encode('secret')) });
      const { token, tls } = await credentials.current();
      assert.deepEqual([token, tls.ca], ['secret', new X509Certificate(certificate).toString()]);
    }
  }
});

test('the configuration has the first URL, and shows no token', () => {
  for (const given of [`${urls}/, https://[::1]`, [urls, 'https://db2']]) {
    const config = connection({ urls: given, token: 'secret\n', ca: certificate });
    assert.equal(config.url, urls);
    assert.doesNotMatch(inspect(config, { depth: null, showHidden: true }), /secret/);
  }
});

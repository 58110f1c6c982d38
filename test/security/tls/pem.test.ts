// Files of certificates and keys, as scripts, editors and other tools leave them.
import assert from 'node:assert/strict';
import { createPrivateKey, X509Certificate } from 'node:crypto';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { CodedError } from '#base/errors.ts';
import { systemEffects } from '#base/io/effects.ts';
import { resolveConnection } from '#cli/client/connection-options.ts';
import { openHttpsMaterial } from '#config/data-directory/tls-material.ts';
import { checkHttpsChain, checkHttpsMaterial } from '#security/tls/material.ts';
import { pemFrom } from '#security/tls/pem.ts';
import { temporaryDirectory } from '#test/db/support.ts';
import { issueHostile, peerCa } from './hostile-certificates.ts';

const intermediate = issueHostile({ isAuthority: true, subject: 'issuing' });
const foreign = issueHostile({ isAuthority: true, subject: 'another' }).certificate;
const { certificate: leaf, key } = issueHostile({ authority: intermediate });
const chain = leaf + intermediate.certificate;
const der = new X509Certificate(leaf).raw;
const utf16 = (text: string): Buffer => Buffer.from(`\ufeff${text}`, 'utf16le');

const read = (content: string | Buffer): string => pemFrom(Buffer.from(content), 'FILE');

const describe = (error: unknown): string => {
  assert.ok(error instanceof CodedError, String(error));
  assert.equal(error.code, 'certificate_invalid');
  return `${error.message} | ${error.details.hint}`;
};

const refusalOf = (action: () => unknown): string => {
  try {
    action();
  } catch (error) {
    return describe(error);
  }
  assert.fail('it was not refused');
};

test('line breaks, a byte order mark and text between the blocks do not matter', () => {
  const forms = {
    joined: leaf.trimEnd() + intermediate.certificate.trimEnd(),
    crlf: chain.replaceAll('\n', '\r\n'),
    spaces: chain.replaceAll('\n', ' '),
    json: JSON.stringify(chain),
    indented: chain.replaceAll(/^/gm, '    '),
    marks: `\ufeff${leaf}\ufeff${intermediate.certificate}`,
    'UTF-16LE': utf16(chain.replaceAll('\n', '\r\n')),
    'UTF-16BE': utf16(chain).swap16(),
    comments: Buffer.from(`name: Müller\n${leaf}---\n${intermediate.certificate}---\n`, 'latin1'),
  };
  for (const [name, content] of Object.entries(forms)) assert.equal(read(content), chain, name);
});

test('a file that is cut off inside any block is refused, also if another follows it', () => {
  const whole = [leaf.length - 1, leaf.length, chain.length - 1];
  for (let length = '-----BEGIN'.length; length < chain.length; length++) {
    if (whole.includes(length)) continue;
    assert.match(
      refusalOf(() => read(chain.slice(0, length))),
      /^FILE .* cut off/,
      `${length}`,
    );
  }
  for (const content of [
    leaf.slice(0, 200) + intermediate.certificate,
    chain.slice(200),
    leaf.replace('\nM', '\n?'),
    Buffer.concat([utf16(leaf), Buffer.from(chain)]),
    Buffer.concat([Buffer.from(leaf), utf16(chain)]),
  ]) {
    assert.match(
      refusalOf(() => read(content)),
      /cut off/,
    );
  }
});

test('the error for DER names the form, and the command that converts it', () => {
  assert.match(
    refusalOf(() => read(der)),
    /FILE is in DER format.*openssl x509 -inform DER/,
  );
  const keyDer = createPrivateKey(key).export({ type: 'pkcs8', format: 'der' });
  assert.match(
    refusalOf(() => read(keyDer)),
    /FILE is in DER format.*openssl pkey -inform DER/,
  );
});

const filesIn = (t: TestContext) => {
  const directory = temporaryDirectory(t);
  return (name: string, content: string | Buffer): string => {
    writeFileSync(join(directory, name), content, { mode: 0o600 });
    return join(directory, name);
  };
};

test('TLS-26 a reload takes a joined chain, and keeps the previous one for each faulty one', (t) => {
  const save = filesIn(t);
  const paths = { certificate: save('crt', leaf), key: save('key', key), clientCa: undefined };
  const material = openHttpsMaterial(paths, systemEffects);
  save('crt', leaf.trimEnd() + intermediate.certificate);
  assert.equal(material.tryReload().kind, 'reloaded');
  for (const [content, reason] of [
    ['', /holds 0 certificates/],
    [chain.slice(0, -100), /cut off/],
    [der, /DER format/],
    [intermediate.certificate + leaf, /wrong order/],
    [leaf + foreign, /is broken: it has "CN=another", whose name or key .* issuer "CN=issuing"/],
  ] as const) {
    save('crt', content);
    const reload = material.tryReload();
    assert.ok(reload.kind === 'kept', String(reason));
    assert.match(describe(reload.error), reason);
    assert.ok(reload.error.message.includes(paths.certificate));
    assert.equal(material.current().certificate, chain);
  }
});

test('a chain may repeat its leaf, and have its CAs in any order', () => {
  checkHttpsChain(leaf + chain, 'it');
  checkHttpsChain(leaf + peerCa.certificate + intermediate.certificate, 'it');
  checkHttpsChain(chain + peerCa.certificate + foreign, 'it');
  assert.match(
    refusalOf(() => checkHttpsChain(chain + foreign, 'it')),
    /is broken/,
  );
});

test('material that TLS does not accept is refused, although it passes all other checks', () => {
  const certificate = leaf.trimEnd() + intermediate.certificate;
  const check = () => checkHttpsMaterial({ certificate, key, clientCa: undefined }, Date.now());
  assert.match(refusalOf(check), /^TLS cannot use the HTTPS certificate/);
});

test('a command names the form of a CA, certificate or key that it cannot use', async (t) => {
  const save = filesIn(t);
  const connect = (ca: string | Buffer, certificate: string, ownKey: string | Buffer) =>
    resolveConnection({
      server: 'https://127.0.0.1:1',
      ca: save('ca', ca),
      certificate: save('crt', certificate),
      key: save('key', ownKey),
    });
  const ca = peerCa.certificate;
  const connection = await connect(
    utf16(ca),
    leaf.trimEnd() + intermediate.certificate,
    utf16(key),
  );
  assert.deepEqual([connection.ca, connection.certificate], [ca, { cert: chain, key }]);
  const encrypted = (type: 'pkcs8' | 'sec1') =>
    createPrivateKey(key).export({
      type,
      format: 'pem',
      cipher: 'aes-128-cbc',
      passphrase: 'pass',
    });
  for (const [files, reason] of [
    [[der, chain, key], /ca is in DER format.*openssl x509/],
    [['', chain, key], /ca holds 0 certificates/],
    [[ca, chain, encrypted('pkcs8')], /is encrypted .*openssl pkey/],
    [[ca, chain, encrypted('sec1')], /is encrypted .*openssl pkey/],
    [[ca, chain, intermediate.key], /wrong order/],
    [[ca, leaf, intermediate.key], /key does not belong/],
  ] as const) {
    assert.match(await connect(files[0], files[1], files[2]).then(String, describe), reason);
  }
});

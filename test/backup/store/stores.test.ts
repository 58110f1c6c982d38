// The S3 and directory stores, and the store file.
import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { chmodSync, mkdirSync, readdirSync, statSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import type {
  BackupStore,
  S3Credentials,
  S3Settings,
  UploadSource,
} from '#backup/store/backup-store.ts';
import { openDirectoryStore } from '#backup/store/directory-store.ts';
import { openStore, readStoreSettings } from '#backup/store/open-store.ts';
import { PatientStore } from '#backup/store/patient-store.ts';
import { choosePartBytes, S3Store } from '#backup/store/s3-store.ts';
import { CodedError } from '#base/errors.ts';
import { systemFiles } from '#base/io/file-system.ts';
import { temporaryDirectory } from '#test/db/support.ts';
import { startProxy } from './connect-proxy.ts';
import { S3Server, type S3ServerOptions } from './s3-server.ts';

const mib = 1024 * 1024;

const fileOf = (content: Buffer): UploadSource => ({
  bytes: content.length,
  read: (into, position) => content.copy(into, 0, position),
});

const download = async (store: BackupStore, name: string): Promise<Buffer> => {
  const chunks: Buffer[] = [];
  for await (const chunk of store.get(name)) chunks.push(chunk);
  return Buffer.concat(chunks);
};

const openS3 = async (
  t: TestContext,
  options: S3ServerOptions = {},
  overrides: Partial<S3Settings> = {},
  environment: Record<string, string> = {},
) => {
  const server = await S3Server.start(t, options);
  const settings = server.settings() as unknown as S3Settings & S3Credentials;
  const { accessKeyId, secretAccessKey } = settings;
  const credentials = { accessKeyId, secretAccessKey, sessionToken: options.sessionToken ?? '' };
  const controller = new AbortController();
  const store = new S3Store(
    { ...settings, kind: 's3', prefix: 'own/', ca: server.ca, credentials, ...overrides },
    controller.signal,
    environment,
  );
  t.after(() => store.close());
  return { store, server, abort: () => controller.abort() };
};

const codedError = (code: string, pattern: RegExp) => (error: unknown) => {
  assert.ok(error instanceof CodedError);
  assert.equal(error.code, code);
  assert.match(`${error.message} ${error.details.hint}`, pattern);
  assert.doesNotMatch(error.message, /test\/secret/);
  return true;
};

const countPuts = (server: S3Server): number =>
  server.seen.filter(({ method }) => method === 'PUT').length;

test('a small file is uploaded in one request, listed, downloaded and deleted idempotently', async (t) => {
  const { store, server } = await openS3(t, { sessionToken: 'temporary' });
  server.objects.set('own/strange & <name>', Buffer.from('x'));
  server.objects.set('other/backup', Buffer.from('x'));
  const content = randomBytes(3 * mib);
  let sent = 0;
  await store.put("a b'(1)", fileOf(content), (bytes) => {
    sent = bytes;
  });
  assert.equal(sent, content.length);
  assert.equal(countPuts(server), 1);
  assert.deepEqual(await download(store, "a b'(1)"), content);
  assert.deepEqual(
    [...(await store.list())].sort((left, right) => (left.name < right.name ? -1 : 1)),
    [
      { name: "a b'(1)", bytes: content.length },
      { name: 'strange & <name>', bytes: 1 },
    ],
  );
  await store.remove("a b'(1)");
  await store.remove("a b'(1)");
  assert.equal((await store.list()).length, 1);
});

test('a large file is uploaded in parts of bounded size', async (t) => {
  const { store, server } = await openS3(t);
  const content = randomBytes(20 * mib);
  const sent: number[] = [];
  await store.put('large', fileOf(content), (bytes) => sent.push(bytes));
  assert.deepEqual(sent, [8 * mib, 16 * mib, 20 * mib]);
  assert.equal(server.bodyBytesMax, 8 * mib);
  assert.deepEqual(server.objects.get('own/large'), content);
  assert.equal(server.uploads.size, 0);
  assert.equal(choosePartBytes(100e9), Math.ceil(100e9 / 10_000));
});

test('a listing has as many pages as the store needs', async (t) => {
  const { store, server } = await openS3(t, { pageNames: 1 });
  for (let at = 0; at < 1002; at++) server.objects.set(`own/${at}`, Buffer.from('x'));
  assert.equal((await store.list()).length, 1002);
});

for (const [what, token] of [
  ['cannot be continued', ''],
  ['goes in a circle', '<NextContinuationToken>again</NextContinuationToken>'],
]) {
  test(`a listing that ${what} is an error, not a store with fewer objects`, async (t) => {
    const { store, server } = await openS3(t);
    server.listing = `<ListBucketResult><IsTruncated>true</IsTruncated>${token}</ListBucketResult>`;
    await assert.rejects(store.list(), codedError('store_failed', /incomplete/));
  });
}

test('a web page is not an empty store', async (t) => {
  const { store, server } = await openS3(t);
  server.listing = '<html><body>Welcome</body></html>';
  await assert.rejects(store.list(), codedError('store_failed', /incomplete.*"endpoint"/));
});

test('an endpoint may have a path', async (t) => {
  const server = await S3Server.start(t, { path: '/storage/v1/s3' });
  const directory = temporaryDirectory(t);
  writeFileSync(join(directory, 'ca.pem'), server.ca);
  for (const endpoint of [server.endpoint, `${server.endpoint}/`]) {
    const path = join(directory, 'store.json');
    const file = server.settings({ endpoint, ca: 'ca.pem' });
    writeFileSync(path, JSON.stringify(file), { mode: 0o600 });
    const store = await openStore(readStoreSettings(path, systemFiles), systemFiles, t.signal);
    t.after(() => store.close());
    await store.put('x', fileOf(Buffer.from('content')));
    assert.deepEqual(await store.list(), [{ name: 'x', bytes: 7 }]);
    assert.equal(String(await download(store, 'x')), 'content');
    await store.remove('x');
    assert.equal(server.objects.size, 0);
  }
});

test('HTTPS_PROXY is used unless NO_PROXY names the host or its domain', async (t) => {
  const proxy = await startProxy(t);
  const withProxy = (environment: Record<string, string>, overrides: Partial<S3Settings> = {}) =>
    openS3(t, {}, overrides, { HTTPS_PROXY: proxy.url, ...environment });
  for (const HTTPS_PROXY of [proxy.url, proxy.url.replace('http://', '')]) {
    const { store, server } = await withProxy({ HTTPS_PROXY });
    await store.put('x', fileOf(Buffer.from('x')));
    assert.equal(String(await download(store, 'x')), 'x');
    assert.deepEqual(proxy.targets.splice(0), [new URL(server.endpoint).host]);
  }

  await (await withProxy({ NO_PROXY: 'example.com, 127.0.0.1' })).store.list();
  const inDomain = await withProxy(
    { no_proxy: 'localhost' },
    { endpoint: 'https://s3.localhost:1' },
  );
  await assert.rejects(inDomain.store.list(), CodedError);
  assert.deepEqual(proxy.targets, []);

  const untrusted = await withProxy({}, { ca: undefined });
  await assert.rejects(untrusted.store.list(), codedError('store_failed', /certificate.*"ca"/));
  const refused = await withProxy({ HTTPS_PROXY: proxy.url.replace('open', 'test%2Fsecret') });
  await assert.rejects(refused.store.list(), codedError('store_failed', /407.*HTTPS_PROXY/));
  for (const HTTPS_PROXY of ['http://user:test/secret@proxy', 'socks5://proxy']) {
    await assert.rejects(withProxy({ HTTPS_PROXY }), codedError('config_invalid', /HTTPS_PROXY/));
  }
});

test('without pathStyle the bucket is part of the host name', async (t) => {
  const { store, server } = await openS3(
    t,
    { virtualHost: true },
    { pathStyle: false, ca: undefined },
  );
  // The name does not resolve, so the error reveals which host was requested.
  await assert.rejects(store.list(), codedError('store_failed', /backups\.localhost/));
  assert.equal(server.seen.length, 0);
});

for (const fault of [
  { status: 503, code: 'SlowDown' },
  { status: 429, code: 'Busy' },
  'drop',
] as const) {
  test(`${typeof fault === 'string' ? fault : fault.status}: a transient failure is retried, up to four attempts`, async (t) => {
    const { store, server } = await openS3(t);
    let failuresLeft = 2;
    server.fault = () => (failuresLeft-- > 0 ? fault : undefined);
    await store.put('x', fileOf(Buffer.from('x')));
    assert.equal(server.seen.length, 3);
    server.fault = () => fault;
    await assert.rejects(
      store.list(),
      codedError('store_failed', new RegExp(fault === 'drop' ? 'ECONNRESET' : fault.code)),
    );
    assert.equal(server.seen.length, 3 + 4);
  });
}

test('an authentication failure is not retried and has a hint', async (t) => {
  const invalid = { accessKeyId: 'TESTKEY', secretAccessKey: 'another', sessionToken: '' };
  const { store, server } = await openS3(t, {}, { credentials: invalid });
  await assert.rejects(
    store.list(),
    codedError('store_failed', /SignatureDoesNotMatch.*secretAccessKey/),
  );
  assert.equal(server.seen.length, 1);
});

test('clock skew, a wrong region and a missing bucket have distinct errors', async (t) => {
  const { store, server } = await openS3(t);
  server.aheadMs = 3_600_000;
  await assert.rejects(store.list(), codedError('store_failed', /RequestTimeTooSkewed.*clock/));
  const elsewhere = await openS3(t, {}, { region: 'us-west-2' });
  await assert.rejects(
    elsewhere.store.list(),
    codedError('store_failed', /AuthorizationHeaderMalformed/),
  );
  const other = await openS3(t, {}, { bucket: 'another' });
  await assert.rejects(
    other.store.list(),
    codedError('store_failed', /NoSuchBucket.*Create the bucket/),
  );
});

test('an oversized XML response is rejected', async (t) => {
  const { store, server } = await openS3(t);
  server.objects.set(`own/${'x'.repeat(3 * mib)}`, Buffer.from('x'));
  await assert.rejects(store.list(), codedError('store_failed', /response exceeds/));
});

test('redirects are not followed', async (t) => {
  const { store, server } = await openS3(t);
  server.fault = () => ({ status: 301, code: 'PermanentRedirect' });
  await assert.rejects(store.list(), codedError('store_failed', /endpoint and region/));
  assert.equal(server.seen.length, 1);
});

test('no request is sent to a server with an untrusted certificate', async (t) => {
  const { store, server } = await openS3(t, {}, { ca: undefined });
  await assert.rejects(store.list(), codedError('store_failed', /certificate.*"ca"/));
  assert.equal(server.seen.length, 0);
});

test('a failed multipart upload is aborted', async (t) => {
  const { store, server } = await openS3(t);
  const file = fileOf(randomBytes(20 * mib));
  server.fault = ({ url }) =>
    url.includes('partNumber=2') ? { status: 403, code: 'AccessDenied' } : undefined;
  await assert.rejects(store.put('large', file), codedError('store_failed', /AccessDenied/));
  assert.equal(server.uploads.size, 0);
  server.fault = ({ method, url }) =>
    method === 'POST' && url.includes('uploadId') ? { status: 200, code: 'Odd' } : undefined;
  await assert.rejects(
    store.put('large', file),
    codedError('store_failed', /Odd/),
    'an error in a 200 response',
  );
  assert.equal(server.uploads.size, 0);
  assert.equal(server.objects.size, 0);
});

test('a cancelled multipart upload is aborted', async (t) => {
  const { store, server, abort } = await openS3(t);
  server.fault = ({ url }) => {
    if (url.includes('partNumber=2')) abort();
    return undefined;
  };
  await assert.rejects(store.put('large', fileOf(randomBytes(20 * mib))), CodedError);
  assert.equal(server.uploads.size, 0);
});

test('a truncated download is an error', async (t) => {
  const { store, server } = await openS3(t);
  server.objects.set('own/x', randomBytes(4 * mib));
  server.fault = ({ method }) => (method === 'GET' ? 'cut' : undefined);
  await assert.rejects(download(store, 'x'), codedError('store_failed', /interrupted/));
});

for (const servesRanges of [true, false]) {
  test(`a broken download continues, on a server that ${servesRanges ? 'serves' : 'ignores'} ranges`, async (t) => {
    const { store, server } = await openS3(t);
    const content = randomBytes(mib);
    server.objects.set('own/x', content);
    server.servesRanges = servesRanges;
    server.fault = () => (server.seen.length === 1 ? 'cut' : undefined);
    assert.ok(content.equals(await download(new PatientStore(store, { limitMs: 600_000 }), 'x')));
    assert.match(server.seen[1]?.range ?? '', /^bytes=[1-9]\d*-$/);
  });
}

test('waiting has a limit, and is not for refusals or a store that never responded', async (t) => {
  const { store, server } = await openS3(t);
  const waits: string[] = [];
  const patient = new PatientStore(store, { limitMs: 100, onWait: (line) => waits.push(line) });
  for (const fault of ['drop', { status: 403, code: 'InvalidObjectState' }] as const) {
    server.fault = () => fault;
    await assert.rejects(download(patient, 'x'), CodedError);
  }
  assert.deepEqual(waits, []);
  server.fault = () => ({ status: 503, code: 'InternalError' });
  await assert.rejects(patient.list(), codedError('store_failed', /InternalError/));
});

test('a directory store writes private files atomically and requires an existing directory', async (t) => {
  const directory = temporaryDirectory(t);
  const store = openDirectoryStore(directory, systemFiles);
  const content = randomBytes(3 * mib);
  await store.put('x', fileOf(content));
  await store.put('x', fileOf(content));
  assert.deepEqual(await download(store, 'x'), content);
  assert.equal(statSync(join(directory, 'x')).mode & 0o777, 0o600);
  mkdirSync(join(directory, 'directory'));
  symlinkSync('/etc/passwd', join(directory, 'link'));
  assert.deepEqual(await store.list(), [{ name: 'x', bytes: content.length }]);
  const broken = {
    bytes: 10,
    read: () => {
      throw new Error('the disk');
    },
  };
  await assert.rejects(store.put('y', broken), codedError('store_failed', /the disk/));
  await store.remove('x');
  await store.remove('x');
  assert.deepEqual(readdirSync(directory).sort(), ['directory', 'link']);
  const missing = openDirectoryStore(join(directory, 'none'), systemFiles);
  await assert.rejects(
    missing.put('x', fileOf(content)),
    codedError('store_failed', /no such directory Create the directory/),
  );
});

test('a directory store that exists but cannot be written is not called missing', async (t) => {
  for (const [code, hint] of [
    ['EACCES', /EACCES Check that the directory's mode and mount allow writing/],
    ['EPERM', /EPERM Check that the directory's mode/],
    ['EROFS', /EROFS Check that the directory's mode.*ReadWritePaths/],
    ['EIO', /EIO Check the disk/],
  ] as const) {
    const create = (): never => {
      throw Object.assign(new Error(code), { code });
    };
    const store = openDirectoryStore(temporaryDirectory(t), { ...systemFiles, create });
    await assert.rejects(store.put('x', fileOf(Buffer.of(1))), codedError('store_failed', hint));
  }
});

test('a store file must be private and valid, and use TLS except on loopback', (t) => {
  const directory = temporaryDirectory(t);
  const path = join(directory, 'store.json');
  const read = (content: unknown) => {
    writeFileSync(path, typeof content === 'string' ? content : JSON.stringify(content), {
      mode: 0o600,
    });
    return readStoreSettings(path, systemFiles);
  };
  const s3 = {
    type: 's3',
    endpoint: 'https://s3.example',
    bucket: 'own-backups',
    prefix: '/prod/',
    accessKeyId: 'A',
    secretAccessKey: 'S',
  };
  assert.deepEqual(read(s3), {
    kind: 's3',
    endpoint: 'https://s3.example',
    region: 'us-east-1',
    bucket: 'own-backups',
    prefix: 'prod/',
    pathStyle: false,
    ca: undefined,
    credentials: { accessKeyId: 'A', secretAccessKey: 'S', sessionToken: '' },
  });
  assert.deepEqual(read({ type: 'directory', path: 'b' }), {
    kind: 'directory',
    path: join(directory, 'b'),
  });
  const invalid: readonly (readonly [unknown, RegExp])[] = [
    ['{', /line 1: a comma or \} is missing/],
    ['[]', /must be an object/],
    [{ type: 'gcs' }, /"type" must be one of directory, s3/],
    [{ type: 'directory' }, /"path" is missing/],
    [{ type: 'directory', path: 'b', bucket: 'x' }, /unknown key "bucket"/],
    [{ ...s3, acessKeyId: 'A' }, /unknown key "acessKeyId"/],
    [{ ...s3, endpoint: 'http://s3.example' }, /must use https/],
    [{ ...s3, endpoint: 'http://127.0.0.1:9000' }, /must use https/],
    [{ ...s3, endpoint: 'http://s3.example', insecure: true }, /must use https/],
    [{ ...s3, endpoint: 'https://s3.example/?a=b' }, /must be a URL/],
    [{ ...s3, endpoint: 'https://s3.example/own-backups' }, /ends with the bucket/],
    [{ ...s3, endpoint: 'https://u:p@s3.example' }, /must be a URL/],
    [{ ...s3, bucket: '../x' }, /"bucket" must be/],
    [{ ...s3, prefix: 'a/../b' }, /prefix/],
    [{ ...s3, pathStyle: 'yes' }, /pathStyle/],
    [{ ...s3, accessKeyId: '' }, /need both "accessKeyId"/],
    [{ ...s3, ca: 'none.pem' }, /there is no .*none\.pem/],
  ];
  for (const [content, pattern] of invalid) assert.throws(() => read(content), pattern);
  assert.throws(
    () => read({ ...s3, endpoint: 'http://minio:9000' }),
    codedError('config_invalid', /could forge a restore.*set "ca"/),
  );
  const plainHttp = read({ ...s3, endpoint: 'http://127.0.0.1:9000', insecure: true });
  assert.equal(plainHttp.kind === 's3' && plainHttp.endpoint, 'http://127.0.0.1:9000');
  const { accessKeyId: _id, secretAccessKey: _key, ...keyless } = s3;
  assert.deepEqual(read(keyless), { ...read(s3), credentials: undefined });
  chmodSync(path, 0o644);
  assert.throws(() => readStoreSettings(path, systemFiles), /mode 0644/);
});

// The webhook against a real TLS receiver: request format, signatures and retries.
import assert from 'node:assert/strict';
import { createHmac } from 'node:crypto';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { CodedError } from '#base/errors.ts';
import { systemFiles } from '#base/io/file-system.ts';
import { Sender, type SenderState } from '#cluster/cdc/sender.ts';
import { WebhookClient } from '#cluster/cdc/webhook-client.ts';
import type { WebhookSettings } from '#config/settings.ts';
import { ChangeReader } from '#db/changes/read-changes.ts';
import { configWith } from '#test/config/support.ts';
import { captureSettings, executeJson, temporaryDirectory, writerIn } from '#test/db/support.ts';
import { eventually } from '#test/harness/wait.ts';
import { openSink, type Sink } from './sink.ts';

const settingsFrom = (values: Readonly<Record<string, string>>): WebhookSettings | undefined => {
  const { cdc } = configWith({ 'cdc.enabled': 'true', ...values });
  return cdc.endpoint === undefined ? undefined : { ...cdc, endpoint: cdc.endpoint };
};

const wallMs = (): number => 1_764_061_200_999;

interface RunningSender {
  readonly states: SenderState[];
  readonly execute: (...statements: readonly string[]) => void;
  readonly stop: () => void;
}

const startSender = (
  context: TestContext,
  sink: Sink,
  overrides: Readonly<Record<string, string>> = {},
): RunningSender => {
  const directory = temporaryDirectory(context);
  const writer = writerIn(context, directory, { changes: captureSettings });
  const ca = join(directory, 'ca.pem');
  writeFileSync(ca, sink.ca);
  const settings = settingsFrom({
    'cdc.endpoint': sink.url,
    'cdc.tls.ca': ca,
    'cdc.maxBatchDelayMs': '10',
    'cdc.transmitMinBackoffMs': '10',
    'cdc.transmitMaxBackoffMs': '20',
    'cdc.transmitTimeoutMs': '600000',
    ...overrides,
  });
  assert.ok(settings);
  const client = new WebhookClient(settings, systemFiles, wallMs);
  const reader = ChangeReader.open(directory, systemFiles);
  const states: SenderState[] = [];
  const cancellation = new AbortController();
  const sender = new Sender({
    node: 'n1',
    history: 'h1',
    settings,
    highWater: 0,
    signal: cancellation.signal,
    read: async (after, bytesMax) => reader?.read({ after, bytesMax }),
    post: (body) => client.post(body),
    wait: (ms) => new Promise((resolve) => setTimeout(resolve, ms)),
    onState: (state) => states.push(state),
  });
  const done = sender.run();
  const stop = (): void => cancellation.abort();
  context.after(async () => {
    stop();
    await done;
    reader?.close();
  });
  return {
    states,
    stop,
    execute: (...statements) => {
      for (const statement of statements) executeJson(writer, [statement]);
    },
  };
};

const until = (condition: () => boolean): Promise<unknown> =>
  eventually(String(condition), () => Promise.resolve(condition()));

const indexes = (sink: Sink): readonly number[] =>
  sink.accepted.flatMap(({ payload }) => payload.map(({ index }) => index));

test("a request has rqlite's format, a valid signature and the bearer token", async (t) => {
  const sink = await openSink(t);
  const secrets = temporaryDirectory(t);
  const key = 'k'.repeat(32);
  writeFileSync(join(secrets, 'key'), `${key}\n`, { mode: 0o600 });
  writeFileSync(join(secrets, 'token'), 'a-token\n', { mode: 0o600 });
  const { execute, states } = startSender(t, sink, {
    'cdc.serviceId': 'shop',
    'cdc.signatureKeyFile': join(secrets, 'key'),
    'cdc.bearerFile': join(secrets, 'token'),
  });
  execute('CREATE TABLE t(id INTEGER PRIMARY KEY, a)', "INSERT INTO t VALUES (7, x'ff')");
  await until(() => sink.accepted.length === 1);
  const [request] = sink.accepted;
  assert.ok(request);
  assert.deepEqual(JSON.parse(request.body), {
    service_id: 'shop',
    node_id: 'n1',
    payload: [
      {
        index: 2,
        history: 'h1',
        commit_timestamp: Date.UTC(2026, 0, 2, 3, 4, 5, 678),
        events: [{ op: 'INSERT', table: 't', new_row_id: 7, after: { id: 7, a: '/w==' } }],
      },
    ],
  });
  assert.equal(request.headers['content-type'], 'application/json');
  assert.equal(request.headers.authorization, 'Bearer a-token');
  const seconds = Math.floor(wallMs() / 1000);
  const signature = createHmac('sha256', key).update(`${seconds}.${request.body}`).digest('hex');
  assert.equal(request.headers['x-stockade-signature'], `t=${seconds},v1=${signature}`);
  await until(() => states.at(-1)?.highWater === 2);
});

test('a request is retried unchanged and in order until it gets a timely 2xx', async (t) => {
  const sink = await openSink(t);
  const refusals = [
    { status: 500 },
    { status: 302, headers: { Location: sink.url } },
    { status: 404 },
    { status: 200, silent: true },
  ] as const;
  let attempt = 0;
  sink.response = () => refusals[attempt++] ?? { status: 202 };
  const { execute, states } = startSender(t, sink, { 'cdc.transmitTimeoutMs': '5000' });
  execute('CREATE TABLE t(a)', 'INSERT INTO t VALUES (1)', 'INSERT INTO t VALUES (2)');
  // The receiver records the request before the sender sees the response.
  await until(() => states.at(-1)?.highWater === 3);
  assert.deepEqual([...new Set(indexes(sink))], [2, 3]);
  const { failures = 0, problem } = states.at(-1) ?? {};
  assert.ok(failures >= refusals.length);
  // A request whose response was late is delivered again.
  assert.ok(sink.accepted.length === 1 || failures > refusals.length);
  assert.ok(sink.requests.length > refusals.length);
  assert.equal(new Set(sink.requests.map(({ body }) => body)).size, 1, 'the same body each time');
  assert.equal(problem, '');
});

test('batches honour maxBatchSize, tableFilter and rowIdsOnly', async (t) => {
  const sink = await openSink(t);
  sink.response = () => ({ status: 503 });
  const { execute } = startSender(t, sink, {
    'cdc.maxBatchSize': '3',
    'cdc.tableFilter': '^wanted',
    'cdc.rowIdsOnly': 'true',
  });
  execute(
    'CREATE TABLE wanted_1(a)',
    'CREATE TABLE not_wanted(a)',
    'INSERT INTO wanted_1 VALUES (1)',
  );
  await until(() => sink.requests.length > 0);
  execute('INSERT INTO not_wanted VALUES (1)');
  for (let count = 0; count < 7; count++) execute('INSERT INTO wanted_1 VALUES (2)');
  sink.response = () => ({ status: 200 });
  await until(() => indexes(sink).length === 8);
  assert.deepEqual(indexes(sink), [3, 5, 6, 7, 8, 9, 10, 11]);
  assert.ok(sink.accepted.every(({ payload }) => payload.length <= 3));
  assert.ok(
    sink.accepted.every(({ body }) => !body.includes('after') && !body.includes('not_wanted')),
  );
});

for (const status of [413, 504]) {
  test(`a batch that gets ${status} shrinks, and one entry that is too large is named`, async (t) => {
    const sink = await openSink(t);
    let bytesMax = 1000;
    const lastBytes = (): number => sink.requests.at(-1)?.body.length ?? 0;
    sink.response = () => ({ status: lastBytes() > bytesMax ? status : 200 });
    const { execute, states } = startSender(t, sink);
    const inserts = [300, 300, 2000, 1].map((bytes) => `INSERT INTO t VALUES (zeroblob(${bytes}))`);
    execute('CREATE TABLE t(a)', ...inserts);
    const problem = (): string => states.at(-1)?.problem ?? '';
    await until(() => problem().endsWith(`entry 4, which alone has ${lastBytes()} bytes`));
    assert.deepEqual(indexes(sink), [2, 3]);
    bytesMax = 4000;
    await until(() => states.at(-1)?.highWater === 5);
    assert.deepEqual([indexes(sink), problem()], [[2, 3, 4, 5], '']);
  });
}

test('nothing is sent to a receiver whose certificate has the wrong name', async (t) => {
  const sink = await openSink(t);
  const { execute, states } = startSender(t, sink, { 'cdc.tls.serverName': 'elsewhere.example' });
  execute('CREATE TABLE t(a)', 'INSERT INTO t VALUES (1)');
  await until(() => (states.at(-1)?.failures ?? 0) > 1);
  assert.match(states.at(-1)?.problem ?? '', /elsewhere\.example/);
  assert.equal(sink.requests.length, 0);
});

test('settings that would send rows or keys in the clear, or contradict each other, are refused', (t) => {
  const errorFor = (values: Readonly<Record<string, string>>): string => {
    try {
      settingsFrom(values);
    } catch (error) {
      if (error instanceof CodedError && error.code === 'config_invalid') return error.message;
      throw error;
    }
    return '';
  };
  const endpoint = 'cdc.endpoint';
  assert.match(errorFor({ [endpoint]: 'http://events.example/x' }), /not https/);
  assert.match(errorFor({ [endpoint]: 'http://127.0.0.1/x' }), /not https/);
  assert.equal(errorFor({ [endpoint]: 'http://127.0.0.1/x', 'insecure.cdcEndpoint': 'true' }), '');
  assert.match(
    errorFor({ [endpoint]: 'http://10.0.0.1/x', 'insecure.cdcEndpoint': 'true' }),
    /not https/,
  );
  assert.match(
    errorFor({ [endpoint]: 'https://user:secret@events.example' }),
    /must not contain credentials/,
  );
  assert.match(errorFor({ [endpoint]: 'events' }), /must be a URL/);
  const good = { [endpoint]: 'https://events.example/x' };
  assert.equal(errorFor(good), '');
  assert.match(errorFor({ ...good, 'cdc.enabled': 'false' }), /cdc.enabled/);
  assert.match(errorFor({ ...good, 'cdc.tableFilter': '(' }), /regular expression/);
  assert.match(errorFor({ ...good, 'cdc.tls.key': '/k' }), /must be set together/);
  assert.match(errorFor({ ...good, 'cdc.transmitMinBackoffMs': '40000' }), /above/);
  const directory = temporaryDirectory(t);
  writeFileSync(join(directory, 'open'), 'k'.repeat(40), { mode: 0o644 });
  writeFileSync(join(directory, 'short'), 'short', { mode: 0o600 });
  for (const [name, code] of [
    ['open', 'file_permissions'],
    ['short', 'config_invalid'],
  ] as const) {
    const settings = settingsFrom({ ...good, 'cdc.signatureKeyFile': join(directory, name) });
    assert.ok(settings);
    assert.throws(
      () => new WebhookClient(settings, systemFiles, wallMs),
      (error) => error instanceof CodedError && error.code === code,
    );
  }
});

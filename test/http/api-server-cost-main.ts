// Measures the API server's CPU time per small write against a bare fastify HTTPS echo. The
// variants alternate in short slices, because results are comparable only within one run.
//
//   node test/http/api-server-cost-main.ts [SECONDS per slice] [SLICES] [CONNECTIONS]
import { fork } from 'node:child_process';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { connect, type TLSSocket } from 'node:tls';
import fastify from 'fastify';
import { openAuth } from '#auth/auth.ts';
import { hashPassword } from '#auth/hash-password.ts';
import { queueDefaults } from '#config/queue-config.ts';
import { createApiServer } from '#http/api-server.ts';
import { resultBytesMax, rowsMax } from '#limits.ts';
import { encodeOutcome } from '#protocol/outcome.ts';
import { LocalBackend } from './local-backend.ts';
import { readConsoleFile, testCertificate } from './test-api-server.ts';

const variants = ['echo', 'apiServer', 'api-server-and-sqlite'] as const;
type Variant = (typeof variants)[number];

const body = '[["INSERT INTO t(v) VALUES(?)","a value of some length"]]';
const authorization = `Basic ${Buffer.from('admin:a password').toString('base64')}`;
const request = Buffer.from(
  `POST /db/execute HTTP/1.1\r\nHost: 127.0.0.1\r\nContent-Type: application/json\r\nAuthorization: ${authorization}\r\nContent-Length: ${body.length}\r\n\r\n${body}`,
);

/** A backend with no-op writes, so that only the API server is measured. */
class InstantBackend extends LocalBackend {
  readonly #outcome = encodeOutcome({
    kind: 'results',
    json: Buffer.from('{"last_insert_id":1234,"rows_affected":1}'),
    error: '',
    microseconds: 10,
  });
  #waiting: (() => void)[] = [];

  override propose: LocalBackend['propose'] = (_proposal, done) => {
    this.#waiting.push(() => done({ kind: 'outcome', index: 1, outcome: this.#outcome }));
    if (this.#waiting.length > 1) return;
    setImmediate(() => {
      const waiting = this.#waiting;
      this.#waiting = [];
      for (const response of waiting) response();
    });
  };
}

const serve = async (variant: Variant): Promise<void> => {
  const { cert, key } = testCertificate();
  const tls = { cert, key, minVersion: 'TLSv1.3' as const };
  let port: number;
  if (variant === 'echo') {
    const app = fastify({ https: tls });
    app.post('/db/execute', (sent) => sent.body);
    await app.listen({ host: '127.0.0.1', port: 0 });
    port = (app.server.address() as { port: number }).port;
  } else {
    const directory = mkdtempSync(join(tmpdir(), 'stockade-cost-'));
    process.on('exit', () => rmSync(directory, { recursive: true, force: true }));
    const users = [{ username: 'admin', password: hashPassword('a password', 10), perms: ['all'] }];
    const auth = openAuth({
      readText: () => JSON.stringify(users),
      plaintextPasswords: false,
      anonymousPermissions: [],
      wallMs: () => Date.now(),
      nowMs: () => performance.now(),
      processKey: 'key',
    });
    const local = new LocalBackend(directory);
    const table = Buffer.from('["CREATE TABLE t(id INTEGER PRIMARY KEY, v TEXT)"]');
    const apiServer = await createApiServer({
      tls,
      auth,
      backend: variant === 'apiServer' ? new InstantBackend(`${directory}/2`) : local,
      version: '10.0.0',
      readConsoleFile,
      advertisedAddress: '127.0.0.1:4001',
      peerAddress: '127.0.0.1:4002',
      hosts: undefined,
      requestIdPrefix: 'cost-1234',
      nowMs: () => performance.now(),
      reads: { rowsMax, bytesMax: resultBytesMax, deadlineMs: 30_000 },
      queue: queueDefaults,
      firstSequence: 1_700_000_000_000_000_001n,
      onQueueFailure: () => {},
      audit: { refuse: true, record: (_event, done) => setImmediate(done, true) },
      onDenied: () => {},
      onFault: () => {},
    });
    port = await apiServer.listen({ kind: 'address', host: '127.0.0.1', port: 0 });
    await roundTrip(port, table);
  }
  process.send?.({ port });
  process.on('message', () => process.send?.(process.cpuUsage()));
  process.on('disconnect', () => process.exit(0));
};

const roundTrip = (port: number, sent: Buffer): Promise<void> =>
  new Promise((resolve) => {
    const socket = connect({ port, host: '127.0.0.1', rejectUnauthorized: false }, () => {
      socket.write(
        `POST /db/execute HTTP/1.1\r\nHost: a\r\nAuthorization: ${authorization}\r\nContent-Length: ${sent.length}\r\n\r\n${sent.toString()}`,
      );
    });
    socket.once('data', () => {
      socket.destroy();
      resolve();
    });
  });

/** Keeps `count` connections busy until `untilMs` and returns the number of responses. */
const load = async (sockets: readonly TLSSocket[], untilMs: number): Promise<number> => {
  let responses = 0;
  await Promise.all(
    sockets.map(
      (socket) =>
        new Promise<void>((resolve) => {
          const next = (): void => {
            responses += 1;
            if (performance.now() < untilMs) socket.write(request);
            else {
              socket.off('data', next);
              resolve();
            }
          };
          socket.on('data', next);
          socket.write(request);
        }),
    ),
  );
  return responses;
};

const startVariant = async (variant: Variant, connections: number) => {
  const child = fork(import.meta.filename, ['serve', variant], {
    execArgv: ['--disable-warning=ExperimentalWarning', '--max-semi-space-size=8'],
  });
  const receive = <T>(): Promise<T> => new Promise((resolve) => child.once('message', resolve));
  const { port } = await receive<{ port: number }>();
  const sockets = await Promise.all(
    Array.from(
      { length: connections },
      () =>
        new Promise<TLSSocket>((resolve) => {
          const socket = connect({ port, host: '127.0.0.1', rejectUnauthorized: false }, () =>
            resolve(socket),
          );
        }),
    ),
  );
  const cpu = async (): Promise<number> => {
    child.send('cpu');
    const { user, system } = await receive<NodeJS.CpuUsage>();
    return user + system;
  };
  return { variant, sockets, cpu, end: () => child.disconnect() };
};

const quartile = (values: readonly number[]): number =>
  values.toSorted((left, right) => left - right)[Math.floor(values.length / 4)] ?? 0;

if (process.argv[2] === 'serve') {
  await serve(process.argv[3] as Variant);
} else {
  const [seconds = 1, slices = 6, connections = 64] = process.argv.slice(2).map(Number);
  const children = await Promise.all(variants.map((variant) => startVariant(variant, connections)));
  for (const { sockets } of children) await load(sockets, performance.now() + 1500);
  const measurements = new Map<Variant, ResourceSamples>();
  for (const variant of variants) measurements.set(variant, { cpu: [], rate: [] });
  for (let slice = 0; slice < slices; slice++) {
    for (const { variant, sockets, cpu } of children) {
      const before = await cpu();
      const startedMs = performance.now();
      const responses = await load(sockets, startedMs + seconds * 1000);
      const elapsedMs = performance.now() - startedMs;
      measurements.get(variant)?.cpu.push(((await cpu()) - before) / responses);
      measurements.get(variant)?.rate.push((responses / elapsedMs) * 1000);
    }
  }
  for (const [variant, { cpu, rate }] of measurements) {
    process.stdout.write(
      `${variant.padEnd(18)} ${quartile(cpu).toFixed(1).padStart(7)} µs of CPU a request, ${Math.round(Math.max(...rate))} requests/s at best\n`,
    );
  }
  for (const { end, sockets } of children) {
    for (const socket of sockets) socket.destroy();
    end();
  }
}

interface ResourceSamples {
  readonly cpu: number[];
  readonly rate: number[];
}

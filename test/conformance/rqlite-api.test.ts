// Replays requests recorded from rqlite against the API server over real SQLite. Bodies are
// compared as text, including key order, digits and escapes. The differences must be exactly those
// listed in expected-differences.json.
import assert from 'node:assert/strict';
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { setTimeout as pause } from 'node:timers/promises';
import { hashPassword } from '#security/auth/hash-password.ts';
import {
  openTestApiServer,
  type TestApiServer,
  type TestResponse,
  testPassword,
} from '#test/http/test-api-server.ts';
import type { LocalBackend } from '../http/local-backend.ts';
import { type VolatileRules, withoutVolatile } from './volatile-values.ts';

interface Step {
  readonly request: {
    readonly method: string;
    readonly path: string;
    readonly headers?: Readonly<Record<string, string>>;
    readonly body?: { readonly text?: string; readonly base64?: string };
    readonly user?: string;
    readonly password?: string;
  };
  /** If set, the body of this step is not compared. */
  readonly compare?: string;
  readonly volatile?: VolatileRules;
  /** How long to retry until the response matches. */
  readonly eventuallyMs?: number;
  readonly response: {
    readonly status: number;
    readonly headers: Readonly<Record<string, string>>;
    readonly body: { readonly text: string };
  };
}

interface Scenario {
  readonly name: string;
  readonly title: string;
  readonly configuration: string;
  readonly steps: readonly Step[];
}

interface Difference {
  readonly what: string;
  readonly recorded: string | number | null;
  readonly actual: string | number | null;
}

/** An intended difference. An absent key matches anything. */
interface IntendedDifference extends Partial<Difference> {
  readonly scenario: string;
  readonly step?: number;
  readonly actualPattern?: string;
  /** A pattern for the request, matched against "METHOD path?query". */
  readonly requestPattern?: string;
  /** Depends on a random value, so it occurs only in some runs. */
  readonly byChance?: true;
  readonly reason: string;
}

/** These headers must be present exactly if they were recorded. */
const comparedHeaders = [
  'content-type',
  'content-encoding',
  'location',
  'x-rqlite-version',
  'x-rqlite-served-by',
  'access-control-allow-origin',
  'access-control-allow-methods',
  'allow',
];

function memoize<Result>(compute: (text: string) => Result): (text: string) => Result {
  const cache = new Map<string, Result>();
  return (text) => {
    const result = cache.get(text) ?? compute(text);
    cache.set(text, result);
    return result;
  };
}

const directory = join(import.meta.dirname, 'rqlite-api');
const read = (path: string): unknown => JSON.parse(readFileSync(path, 'utf8'));
const scenarios = readdirSync(directory)
  .flatMap((area) => readdirSync(join(directory, area)).map((file) => join(directory, area, file)))
  .map((path) => read(path) as Scenario);
const expectedDifferences = read(
  join(import.meta.dirname, 'expected-differences.json'),
) as readonly IntendedDifference[];
const usedRules = new Set<IntendedDifference>();
const advertised = '127.0.0.1:4001';

interface RecordedUser {
  readonly username: string;
  readonly password?: string;
  readonly perms: readonly string[];
}

interface Configuration {
  readonly flags?: readonly string[];
  readonly authFile?: readonly RecordedUser[];
}

const configurations = read(join(import.meta.dirname, 'configurations.json')) as Readonly<
  Record<string, Configuration>
>;

const cachedHash = memoize((password: string) => hashPassword(password, 10));

/** The recorded auth file with hashed passwords. The user `*` gets no password. */
const authFileOf = (users: readonly RecordedUser[]): string =>
  JSON.stringify(
    users.map(({ username, password, perms }) =>
      username === '*' || password === undefined
        ? { username, perms }
        : { username, password: cachedHash(password), perms },
    ),
  );

/** For scenarios without users. Avoids bcrypt, which would double their cost. */
const withoutHashes = {
  plaintextPasswords: true,
  authFile: JSON.stringify([{ username: 'admin', password: testPassword, perms: ['all'] }]),
};

const openApiServer = (
  context: TestContext,
  { configuration }: Scenario,
): Promise<TestApiServer> => {
  const { flags = [], authFile } = configurations[configuration] ?? {};
  const origin = flags[flags.indexOf('-http-allow-origin') + 1];
  return openTestApiServer(context, {
    foreignKeys: flags.includes('-fk'),
    anonymousPermissions: ['query', 'status', 'all'],
    ...(authFile === undefined ? withoutHashes : { authFile: authFileOf(authFile) }),
    apiServer: {
      rqliteHabits: true,
      allowOrigins: flags.includes('-http-allow-origin') && origin !== undefined ? [origin] : [],
    },
  });
};

/** The view of a single-node cluster. */
const actAsSingleNode = (backend: LocalBackend): void => {
  const node = { name: '1', apiUrl: `https://${advertised}`, peerAddress: '127.0.0.1:4002' };
  backend.cluster = [
    {
      ...node,
      version: '9.9.9',
      voter: true,
      reachable: true,
      leader: true,
      seconds: 0.0001,
      error: '',
    },
  ];
  backend.stepDown = (to) => {
    const self = to === '1';
    const reason = self ? 'cannot step down to the current Leader' : 'node not found in cluster';
    const message = to === '' ? 'cannot find peer' : reason;
    const code = to === '' ? 'unreachable' : 'bad_request';
    return Promise.resolve({ kind: 'refused', code, message, applied: 'no' });
  };
};

/** The recorded credentials, or the administrator's if the recording had no authentication. */
const credentials = (
  { configuration }: Scenario,
  { request }: Step,
): { readonly user: string | undefined; readonly password?: string } => {
  const users = configurations[configuration]?.authFile;
  if (users === undefined) return { user: 'admin' };
  if (request.user === undefined) return { user: undefined };
  const recordedPassword = users.find(({ username }) => username === request.user)?.password;
  return { user: request.user, password: request.password ?? recordedPassword ?? '' };
};

/** Extends short waits for queued writes to a minute, so that a slow machine does not fail them. */
const pathOf = ({ path }: Step['request']): string =>
  path.replace(/(?<=\?queue&wait&timeout=)\d+m?s/, '60s');

const send = (apiServer: TestApiServer, scenario: Scenario, step: Step): Promise<TestResponse> => {
  const { request } = step;
  const { text, base64 } = request.body ?? {};
  const body = base64 === undefined ? text : Buffer.from(base64, 'base64');
  const options = { ...credentials(scenario, step), headers: request.headers ?? {} };
  const path = pathOf(request);
  return apiServer.send(request.method, path, body === undefined ? options : { ...options, body });
};

const headerOf = (response: TestResponse, name: string): string | null => {
  const value = response.headers[name];
  if (value === undefined) return null;
  if (name === 'x-rqlite-version') return '$string';
  return String(value).replace(advertised, '{{leader.address}}');
};

const differencesOf = (step: Step, response: TestResponse): readonly Difference[] => {
  const differences: Difference[] = [];
  const compare = (label: string, recorded: Difference['recorded'], actual: typeof recorded) => {
    if (recorded !== actual) differences.push({ what: label, recorded, actual });
  };
  compare('status', step.response.status, response.status);
  for (const name of comparedHeaders) {
    compare(`header:${name}`, step.response.headers[name] ?? null, headerOf(response, name));
  }
  const actual = withoutVolatile(response.text, step.volatile ?? {}).replaceAll(
    `"https://${advertised}"`,
    '"{{leader}}"',
  );
  if (step.compare === undefined) compare('body', step.response.body.text, actual);
  return differences;
};

/** Sends a step, retrying until it matches or its time is up. */
const replayStep = async (
  apiServer: TestApiServer,
  scenario: Scenario,
  step: Step,
): Promise<readonly Difference[]> => {
  const deadlineMs = performance.now() + (step.eventuallyMs ?? 0);
  for (;;) {
    // Always try once after the deadline, in case this process was paused.
    const isLast = performance.now() >= deadlineMs;
    const differences = differencesOf(step, await send(apiServer, scenario, step));
    if (!differences.some(({ what: label }) => label === 'body') || isLast) return differences;
    await pause(20);
  }
};

const appliesToScenario = (rule: IntendedDifference, scenario: string): boolean =>
  rule.scenario.endsWith('*')
    ? scenario.startsWith(rule.scenario.slice(0, -1))
    : rule.scenario === scenario;

const matchesRule = (
  rule: IntendedDifference,
  scenario: string,
  step: number,
  request: string,
  difference: Difference,
): boolean =>
  appliesToScenario(rule, scenario) &&
  (rule.requestPattern === undefined || new RegExp(rule.requestPattern, 'u').test(request)) &&
  (rule.step === undefined || rule.step === step) &&
  rule.what === difference.what &&
  (rule.recorded === undefined || rule.recorded === difference.recorded) &&
  (rule.actual === undefined || rule.actual === difference.actual) &&
  (rule.actualPattern === undefined ||
    new RegExp(rule.actualPattern, 'su').test(String(difference.actual)));

for (const scenario of scenarios) {
  test(`${scenario.name}: ${scenario.title}`, async (context) => {
    const apiServer = await openApiServer(context, scenario);
    actAsSingleNode(apiServer.backend);
    const unexpected: object[] = [];
    for (const [at, step] of scenario.steps.entries()) {
      const request = `${step.request.method} ${step.request.path}`;
      for (const difference of await replayStep(apiServer, scenario, step)) {
        const rule = expectedDifferences.find((entry) =>
          matchesRule(entry, scenario.name, at + 1, request, difference),
        );
        if (rule === undefined) unexpected.push({ step: at + 1, ...difference });
        else usedRules.add(rule);
      }
    }
    assert.deepEqual(unexpected, []);
  });
}

test('every expected difference occurs and has a reason', () => {
  const unusedRules = expectedDifferences.filter(
    (rule) => !usedRules.has(rule) && rule.byChance !== true,
  );
  assert.deepEqual(unusedRules, []);
  assert.ok(expectedDifferences.every(({ reason }) => reason.length > 10));
  assert.equal(
    scenarios.reduce((sum, { steps }) => sum + steps.length, 0),
    1465,
  );
});

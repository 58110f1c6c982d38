// Replays requests recorded from rqlite clusters against real nodes: forwarding, redirects,
// leadership transfer, a missing leader, users and read replicas. Status, Location and body are
// compared.

import assert from 'node:assert/strict';
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, describe, test } from 'node:test';
import { setTimeout } from 'node:timers/promises';
import type { HttpResponse, RequestOptions } from '#test/harness/request.ts';
import { eventually, timeoutMs } from '#test/harness/wait.ts';
import {
  type RecordedServer,
  serverConfigurationOf,
  startRecorded,
  usersOf,
} from './recorded-servers.ts';
import { type VolatileRules, withoutVolatile } from './volatile-values.ts';

type Role = 'leader' | 'follower' | 'follower2';

interface Step {
  readonly role: Role;
  readonly eventuallyMs?: number;
  readonly changesLeader?: true;
  readonly compare?: string;
  readonly request: {
    readonly method: string;
    readonly path: string;
    readonly headers?: Readonly<Record<string, string>>;
    readonly body?: { readonly text?: string; readonly base64?: string };
    readonly user?: string;
    readonly password?: string;
  };
  readonly volatile?: VolatileRules;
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

/** Status, Location and body. */
type ResponseSummary = readonly [number, string | null, string];

interface Difference {
  readonly step: number;
  readonly request: string;
  readonly recorded: ResponseSummary;
  readonly actual: ResponseSummary;
}

/** An intended difference, for one step or for all matching requests. */
interface IntendedDifference {
  readonly scenario: string;
  readonly step?: number;
  /** A pattern for the request, matched against "METHOD path?query". */
  readonly requestPattern?: string;
  readonly recorded?: ResponseSummary;
  readonly actual?: ResponseSummary;
  /** An alternative to `actual`: a status and a pattern for the body. */
  readonly actualPattern?: readonly [number, string];
  readonly reason: string;
}

const directory = join(import.meta.dirname, 'rqlite-cluster');
const read = (path: string): unknown => JSON.parse(readFileSync(path, 'utf8'));
const scenarios = readdirSync(directory).map((file) => read(join(directory, file)) as Scenario);
const expectedDifferences = read(
  join(import.meta.dirname, 'expected-cluster-differences.json'),
) as readonly IntendedDifference[];
const usedRules = new Set<IntendedDifference>();

/** Node indexes by current role. A node without a leader also fills the leader role. */
const rolesOf = async ({
  nodes,
  send,
}: RecordedServer): Promise<Readonly<Record<Role, number>>> => {
  const all = Array.from({ length: nodes }, (_, at) => at);
  const leader = await eventually('all nodes know the same leader', async () => {
    const leaderIds = await Promise.all(
      all.map(async (at) => (await send(at, '/status?key=store.leader.node_id', {})).text),
    );
    const [first = ''] = leaderIds;
    if (!leaderIds.every((one) => one === first)) return undefined;
    return { at: nodes === 1 ? 0 : Number(/\d+/.exec(first)?.[0] ?? 'NaN') - 1 };
  });
  assert.ok(leader.at >= 0);
  return { leader: leader.at, follower: (leader.at + 1) % 3, follower2: (leader.at + 2) % 3 };
};

const addressOf = (server: RecordedServer, at: number): string => `127.0.0.1:${server.portOf(at)}`;

type Roles = Readonly<Record<Role, number>>;

/** Substitutes this cluster's names and addresses into a recorded request. */
const fillPlaceholders = (text: string, roles: Roles, server: RecordedServer): string => {
  let result = text.replaceAll(/"id":"([123])"/g, '"id":"n$1"');
  for (const [role, at] of Object.entries(roles)) {
    result = result.replaceAll(`{{${role}.id}}`, `n${at + 1}`);
    result = result.replaceAll(`{{${role}}}`, `https://${addressOf(server, at)}`);
  }
  return result;
};

/** Substitutes the recorded names and addresses into a response. */
const normalize = (text: string, roles: Roles, server: RecordedServer): string => {
  let result = text
    .replaceAll(/"requestId":"[^"]+"/g, '"requestId":"$id"')
    .replaceAll(/"n([123])"/g, '"$1"')
    // Without a quorum, a node alternates between these roles.
    .replaceAll('"Candidate"', '"Follower"');
  for (const [role, at] of Object.entries(roles)) {
    result = result.replaceAll(`https://${addressOf(server, at)}`, `{{${role}}}`);
    result = result.replaceAll(addressOf(server, at), `{{${role}.address}}`);
  }
  return result;
};

const bodyOf = (step: Step, text: string): string =>
  step.compare === undefined ? withoutVolatile(text, step.volatile ?? {}) : '';

const locationOf = ({ headers }: HttpResponse): string | null =>
  typeof headers['location'] === 'string' ? headers['location'] : null;

/** The recorded user, or the administrator if the recording had no authentication. */
const userOf = ({ configuration }: Scenario, { request }: Step): Pick<RequestOptions, 'user'> => {
  const users = usersOf(configuration);
  if (users === undefined) return {};
  const recordedUser = users.find(({ username }) => username === request.user);
  if (request.user === undefined) return { user: undefined };
  return {
    user: { name: request.user, password: request.password ?? recordedUser?.password ?? '' },
  };
};

const send = (
  server: RecordedServer,
  scenario: Scenario,
  step: Step,
  roles: Roles,
): Promise<HttpResponse> => {
  const { request } = step;
  const { text, base64 } = request.body ?? {};
  const body =
    base64 === undefined
      ? text === undefined
        ? undefined
        : fillPlaceholders(text, roles, server)
      : Buffer.from(base64, 'base64');
  return server.send(roles[step.role], fillPlaceholders(request.path, roles, server), {
    ...userOf(scenario, step),
    method: request.method,
    headers: { ...request.headers, 'content-length': String(Buffer.byteLength(body ?? '')) },
    ...(body === undefined ? {} : { body }),
  });
};

const isSameJson = (one: unknown, other: unknown): boolean =>
  JSON.stringify(one) === JSON.stringify(other);

/** A transient refusal from a busy node, with nothing applied. */
const isTransientRefusal = ({ status, text }: HttpResponse): boolean =>
  (status === 429 || status >= 503) && !/"applied":"(?:yes|unknown)"/.test(text);

/** Sends a step, retrying until it matches or its time is up. */
const replayStep = async (
  server: RecordedServer,
  scenario: Scenario,
  at: number,
  roles: Roles,
): Promise<Difference | undefined> => {
  const step = scenario.steps[at];
  assert.ok(step !== undefined);
  const { request, response } = step;
  const recorded: ResponseSummary = [
    response.status,
    response.headers['location'] ?? null,
    step.compare === undefined ? response.body.text : '',
  ];
  const startedMs = performance.now();
  for (;;) {
    const response = await send(server, scenario, step, roles);
    const location = locationOf(response);
    const actual: ResponseSummary = [
      response.status,
      location === null ? null : normalize(location, roles, server),
      bodyOf(step, normalize(response.text, roles, server)),
    ];
    if (isSameJson(actual, recorded)) return undefined;
    const position = { step: at + 1, request: `${request.method} ${request.path}` };
    const difference: Difference = { ...position, recorded, actual };
    // Allow ten times the recorded time, unless a difference is expected.
    const isIntended = expectedDifferences.some((rule) =>
      matchesRule(rule, scenario.name, difference),
    );
    const toWaitMs = (step.eventuallyMs ?? 0) * (isIntended ? 1 : 10);
    const isTransient = !isIntended && isTransientRefusal(response);
    if (performance.now() - startedMs >= (isTransient ? timeoutMs : toWaitMs)) return difference;
    await setTimeout(100);
  }
};

const matchesRule = (
  rule: IntendedDifference,
  scenario: string,
  difference: Difference,
): boolean => {
  const { step, request, recorded, actual } = difference;
  if (rule.scenario !== scenario && rule.scenario !== '*') return false;
  if (rule.step !== undefined && rule.step !== step) return false;
  if (rule.requestPattern !== undefined && !new RegExp(rule.requestPattern, 'u').test(request)) {
    return false;
  }
  if (rule.recorded !== undefined && !isSameJson(rule.recorded, recorded)) return false;
  if (rule.actual !== undefined && !isSameJson(rule.actual, actual)) return false;
  const [status, pattern] = rule.actualPattern ?? [actual[0], ''];
  return status === actual[0] && new RegExp(pattern, 'su').test(actual[2]);
};

/** Also restores the recorded leader if an election has changed it. */
const replayStepWithLeader: typeof replayStep = async (server, scenario, at, roles) => {
  const difference = await replayStep(server, scenario, at, roles);
  const isIntended = expectedDifferences.some(
    (rule) => difference && matchesRule(rule, scenario.name, difference),
  );
  const step = scenario.steps[at];
  const mayMove = step?.changesLeader || step?.request.method === 'DELETE';
  if (difference === undefined || isIntended || mayMove) return difference;
  const { leader } = await rolesOf(server);
  if (leader === roles.leader) return difference;
  await server.transferLeadership(roles.leader);
  return replayStep(server, scenario, at, roles);
};

/** Runs steps in sequence, or concurrently if each only waits for a missing leader. */
const replay = async (
  server: RecordedServer,
  scenario: Scenario,
): Promise<readonly Difference[]> => {
  let roles = await rolesOf(server);
  const all = scenario.steps.map((_step, at) => at);
  if (scenario.configuration === 'no-leader') {
    const differences = all.map((at) => replayStep(server, scenario, at, roles));
    return (await Promise.all(differences)).filter((difference) => difference !== undefined);
  }
  const differences: Difference[] = [];
  for (const at of all) {
    const difference = await replayStepWithLeader(server, scenario, at, roles);
    if (difference !== undefined) differences.push(difference);
    if (scenario.steps[at]?.changesLeader) roles = await rolesOf(server);
    // The node that removes a member takes over leadership, so transfer it back.
    if (scenario.steps[at]?.request.method === 'DELETE')
      await server.transferLeadership(roles.leader);
  }
  return differences;
};

const assertConforms = async (server: RecordedServer, scenario: Scenario): Promise<void> => {
  const unexpected: Difference[] = [];
  for (const difference of await replay(server, scenario)) {
    const rule = expectedDifferences.find((entry) => matchesRule(entry, scenario.name, difference));
    if (rule === undefined) unexpected.push(difference);
    else usedRules.add(rule);
  }
  assert.deepEqual(unexpected, []);
};

// Scenarios of one configuration share their nodes. The one that removes a member comes last.
const removesMember = ({ name }: Scenario): number => Number(name === 'cluster/remove');
const byServer = Map.groupBy(
  scenarios.toSorted((a, b) => removesMember(a) - removesMember(b)),
  ({ configuration }) => serverConfigurationOf(configuration),
);

for (const [configuration, group] of byServer) {
  describe(configuration, () => {
    let server: RecordedServer | undefined;
    after(() => server?.remove());
    const users = new Set(group.flatMap(({ steps }) => steps.map(({ request }) => request.user)));
    for (const scenario of group) {
      test(`${scenario.name}: ${scenario.title}`, async () => {
        await server?.reset();
        server ??= await startRecorded(configuration, users);
        await assertConforms(server, scenario);
      });
    }
  });
}

test('every expected cluster difference occurs and has a reason', () => {
  assert.deepEqual(
    expectedDifferences.filter((rule) => !usedRules.has(rule)),
    [],
  );
  assert.ok(expectedDifferences.every(({ reason }) => reason.length > 10));
});

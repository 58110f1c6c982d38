// Guesses passwords at a given rate, and measures the throttling of the attacker and the effect on
// legitimate requests and logins.
//
//   node tools/traffic/guess.ts --url https://127.0.0.1:4001 --ca https-ca.crt --user admin \
//     --password-file admin.password --rate 1000 --seconds 60
import { readFileSync } from 'node:fs';
import { Agent, request } from 'node:https';
import { parseArgs } from 'node:util';

const { values } = parseArgs({
  options: {
    url: { type: 'string' },
    ca: { type: 'string' },
    user: { type: 'string', default: 'admin' },
    'password-file': { type: 'string' },
    rate: { type: 'string', default: '1000' },
    seconds: { type: 'string', default: '60' },
  },
});
const requireOption = (name: 'url' | 'ca' | 'password-file'): string => {
  const value = values[name];
  if (value === undefined) throw new Error(`--${name} is missing`);
  return value;
};
const url = new URL(requireOption('url'));
const ca = readFileSync(requireOption('ca'));
const password = readFileSync(requireOption('password-file'), 'utf8').trim();
const { user } = values;
const rate = Number(values.rate);
const seconds = Number(values.seconds);

/** On Linux all of 127/8 is local, so the attacker can use its own source address. */
const createAgent = (localAddress: string, maxSockets: number): Agent =>
  new Agent({ keepAlive: true, ca, maxSockets, localAddress });
const attackerAgent = createAgent('127.0.0.2', 32);
const userAgent = createAgent('127.0.0.1', 1);

interface GuessResponse {
  readonly status: number;
  readonly text: string;
  readonly ms: number;
}

const sendRequest = (
  agent: Agent,
  path: string,
  name: string,
  secret: string,
  scheme = 'Basic',
): Promise<GuessResponse> =>
  new Promise((resolve, reject) => {
    const startMs = performance.now();
    const authorization = `${scheme} ${Buffer.from(`${name}:${secret}`).toString('base64')}`;
    const outgoing = request(
      { agent, host: url.hostname, port: url.port, path, headers: { authorization } },
      (incoming) => {
        let text = '';
        incoming.on('data', (chunk: Buffer) => {
          text += chunk.toString();
        });
        incoming.on('end', () => {
          resolve({ status: incoming.statusCode ?? 0, text, ms: performance.now() - startMs });
        });
        incoming.on('error', reject);
      },
    );
    outgoing.on('error', reject);
    outgoing.end();
  });

const fetchTerm = async (): Promise<number> => {
  const { text } = await sendRequest(userAgent, '/status', user, password);
  const found = /"(?:current_)?term":(\d+)/.exec(text)?.[1];
  return Number(found);
};

const percentile = (sorted: readonly number[], fraction: number): number =>
  sorted[Math.min(sorted.length - 1, Math.floor(sorted.length * fraction))] ?? 0;

const percentiles = (times: readonly number[]): { readonly p50: number; readonly p99: number } => {
  const sorted = times.toSorted((left, right) => left - right);
  const rounded = (fraction: number): number => Number(percentile(sorted, fraction).toFixed(2));
  return { p50: rounded(0.5), p99: rounded(0.99) };
};

/** Sends legitimate requests one at a time until stopped. */
const sendLegitimateRequests = async (
  shouldStop: () => boolean,
): Promise<{ times: number[]; refused: number }> => {
  const times: number[] = [];
  let refused = 0;
  while (!shouldStop()) {
    const { status, ms } = await sendRequest(userAgent, '/db/query?q=SELECT+1', user, password);
    times.push(ms);
    if (status !== 200) refused += 1;
    await new Promise((resolve) => setTimeout(resolve, 5));
  }
  return { times, refused };
};

const idleUntil = performance.now() + Math.min(3000, seconds * 1000);
const termBefore = await fetchTerm();
const idle = await sendLegitimateRequests(() => performance.now() > idleUntil);

const statuses = new Map<number, number>();
let compared = 0;
let inFlight = 0;
let guessCount = 0;
const startMs = performance.now();
const isFinished = (): boolean => performance.now() - startMs > seconds * 1000;
const guessTimer = setInterval(() => {
  const due = Math.min(rate * seconds, ((performance.now() - startMs) / 1000) * rate);
  // Limit the guesses in flight. Those that cannot be sent count as throttled.
  while (guessCount < due && inFlight < 128) {
    guessCount += 1;
    inFlight += 1;
    // Half target a real user, and half use invented names.
    const name = guessCount % 2 === 0 ? user : `user-${guessCount}`;
    sendRequest(attackerAgent, '/whoami', name, `guess ${guessCount}`)
      .then(
        ({ status }) => {
          if (status === 401 && name === user) compared += 1;
          else statuses.set(status, (statuses.get(status) ?? 0) + 1);
        },
        () => statuses.set(0, (statuses.get(0) ?? 0) + 1),
      )
      .finally(() => {
        inFlight -= 1;
      });
  }
}, 5);
const newClientAgent = createAgent('127.0.0.3', 1);
const login = new Promise<GuessResponse>((resolve, reject) => {
  setTimeout(() => {
    // A differently spelled header misses the login cache and is verified again.
    sendRequest(newClientAgent, '/whoami', user, password, 'BASIC').then(resolve, reject);
  }, 1000);
});
const busy = await sendLegitimateRequests(isFinished);
clearInterval(guessTimer);
const loginResponse = await login;
while (inFlight > 0) await new Promise((resolve) => setTimeout(resolve, 10));
const termAfter = await fetchTerm();
for (const agent of [attackerAgent, userAgent, newClientAgent]) agent.destroy();

const report = {
  seconds,
  guesses: guessCount,
  perSecond: Math.round(guessCount / seconds),
  // Guesses at the real user's password that the server actually checked.
  compared,
  unknownNames: statuses.get(401) ?? 0,
  throttled: statuses.get(429) ?? 0,
  failed: statuses.get(0) ?? 0,
  known: { requests: busy.times.length, refused: busy.refused, ms: percentiles(busy.times) },
  knownWhenIdle: { requests: idle.times.length, ms: percentiles(idle.times) },
  newClient: { status: loginResponse.status, ms: Math.round(loginResponse.ms) },
  terms: [termBefore, termAfter],
};
process.stdout.write(`${JSON.stringify(report, null, 2)}\n`);

// A real cluster under attack, and what is observed of it meanwhile. The attacker uses a follower
// if there is one, so that its requests are also forwarded.
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { messageOf } from '#base/errors.ts';
import { isProcessAlive } from '#base/io/proc.ts';
import { readNodeConfig } from '#cli/node-config.ts';
import { mentionsContainedError } from '#security/tls/contain-errors.ts';
import { childOf } from '#test/e2e/support/process-tree.ts';
import { newUser, setUsers } from '#test/e2e/support/token-users.ts';
import { Cluster, steadyElectionMs } from '#test/harness/cluster.ts';
import type { RunningCommand } from '#test/harness/command.ts';
import { openJoinPort } from '#test/harness/join.ts';
import { eventually } from '#test/harness/wait.ts';
import type { RawIdentity } from '#test/security/tls/raw-tls.ts';
import { memoryMiBOf } from '../bench/process-tree.ts';
import { type Action, partsOf, perform } from './actions.ts';
import { type Address, Attacker } from './attacker.ts';
import { identityFrom } from './certificate-mutants.ts';
import { Impostor } from './impostor.ts';
import { Replica } from './replica.ts';
import { schema } from './shapes.ts';
import { longestStallMs } from './stall-probe.ts';

export interface Observation {
  /** See `longestStallMs`. */
  readonly stallMs: number;
  /** The highest summed PSS of one node's processes. */
  readonly memoryMiB: number;
  /** The status or error code of the attacker's last response. */
  readonly outcome: string;
  /** Since the cluster started. See `Impostor`. */
  readonly chains: { readonly presented: number; readonly completed: number };
  /** Internal errors, exits, failures of the second user, and dumps that do not load. */
  readonly faults: readonly string[];
}

const mallory = newUser('mallory', { perms: ['query', 'execute', 'transaction', 'load'] });
const restricted = newUser('restricted', {
  perms: ['query', 'execute', 'transaction', 'ui'],
  tables: { read: [], write: [] },
});
const bystander = newUser('bystander', { perms: ['query', 'execute'] });

const pauseMs = 200;
/** The join port closes when its token expires, after an hour. */
const admitMsMax = 30 * 60_000;

export class Target {
  readonly #cluster: Cluster;
  readonly #attacked: number;
  #admit: RunningCommand;
  #admitSinceMs = performance.now();
  readonly #impostor: Impostor;
  readonly #replica: Replica;
  readonly #trusted: readonly RawIdentity[];

  private constructor(cluster: Cluster, attacked: number, admit: RunningCommand, replica: Replica) {
    this.#replica = replica;
    this.#admit = admit;
    this.#cluster = cluster;
    this.#attacked = attacked;
    const read = (path: string): string => readFileSync(path, 'utf8');
    const { admin, ca, nodes } = cluster.file;
    const { peer } = readNodeConfig(nodes[attacked]?.config ?? '');
    const material = {
      certificate: read(peer.certificate),
      key: read(peer.key),
      ca: read(peer.ca),
    };
    this.#impostor = new Impostor(material);
    this.#trusted = [
      identityFrom(material.certificate + material.ca, material.key),
      identityFrom(read(admin.certificate) + read(ca), read(admin.key)),
    ];
  }

  static async start(nodes: number, budgetMiB: number): Promise<Target> {
    // The attacks are aimed at a follower, and a stall of the machine must not make it lead.
    const settings = `raft: { electionMs: ${steadyElectionMs} }
compat: { plaintextPasswords: true }
`;
    const memoryOption = `--memory-bytes=${nodes * budgetMiB * 2 ** 20}`;
    const cluster = await Cluster.startWith(settings, [memoryOption], nodes);
    try {
      await setUsers(cluster, [mallory.entry, restricted.entry, bystander.entry]);
      await cluster.execute(0, ['CREATE TABLE visit (id INTEGER PRIMARY KEY, count)', ...schema]);
      const leader = (await cluster.waitForLeader()).at;
      const attacked = (leader + 1) % nodes;
      const replica = await Replica.join(cluster, leader);
      return new Target(cluster, attacked, await openJoinPort(cluster, attacked), replica);
    } catch (error) {
      await cluster.remove();
      throw error;
    }
  }

  /** Performs the actions in order, and then drops whatever they left open. */
  async observe(actions: readonly Action[]): Promise<Observation> {
    const nodes = this.#cluster.file.nodes.map(({ pid }) => pid);
    const apiServers = await Promise.all(
      nodes.map((pid) => eventually('an API server runs', async () => childOf(pid, apiTitle))),
    );
    await this.#keepJoinPortOpen();
    await this.#visit();
    const faults: string[] = [];
    const orFault = (work: Promise<number>): Promise<number> =>
      work.catch((error: unknown) => {
        faults.push(messageOf(error));
        return 0;
      });
    const done = new AbortController();
    const stalls = apiServers.map((pid, at) =>
      orFault(longestStallMs(this.#addressOf(at, bystander.bearer), pid, done.signal)),
    );
    const memory = orFault(peakMemoryMiB(nodes, done.signal));
    const visits = orFault(this.#visitUntil(done.signal));
    const attacker = new Attacker(this.#addressOf(this.#attacked, mallory.bearer), {
      impostor: this.#impostor,
      trusted: this.#trusted,
      restrictedToken: this.#addressOf(this.#attacked, restricted.bearer).token,
      replica: this.#replica,
    });
    for (const action of actions) await orFault(perform(attacker, action).then(() => 0));
    const outcome = attacker.lastOutcome;
    done.abort();
    const [memoryMiB, ...stallsMs] = await Promise.all([memory, ...stalls]);
    attacker.close();
    await visits;
    if (!nodes.every(isProcessAlive)) faults.push('a node exited');
    if (!apiServers.every(isProcessAlive)) faults.push('an API server exited');
    if (this.#admit.code !== undefined) faults.push('stockade admit exited');
    faults.push(...this.#containedErrors());
    if (actions.flatMap(partsOf).some(({ kind }) => kind === 'feature'))
      await orFault(this.#reload().then(() => 0));
    const stallMs = Math.max(...stallsMs);
    const { presented, completed } = this.#impostor;
    return {
      stallMs,
      memoryMiB,
      outcome,
      chains: { presented, completed },
      faults: [...attacker.faults, ...faults],
    };
  }

  async stop(): Promise<void> {
    await this.#impostor.close();
    await this.#admit.stop();
    await this.#cluster.remove();
  }

  async #keepJoinPortOpen(): Promise<void> {
    if (performance.now() - this.#admitSinceMs < admitMsMax) return;
    await this.#admit.stop();
    this.#admit = await openJoinPort(this.#cluster, this.#attacked);
    this.#admitSinceMs = performance.now();
  }

  /** Such an error ends only a connection, but is still a bug. */
  #containedErrors(): readonly string[] {
    const logs = this.#cluster.file.nodes.map(({ config }) =>
      readFileSync(join(config, '..', 'node.log'), 'utf8'),
    );
    return logs.flatMap((log) => log.split('\n').filter(mentionsContainedError));
  }

  #addressOf(at: number, bearer: string): Address {
    const { portBase, file } = this.#cluster;
    const token = bearer.slice('Bearer '.length);
    return { port: portBase + 10 * at, ca: readFileSync(file.ca), token };
  }

  async #visitUntil(signal: AbortSignal): Promise<number> {
    let visits = 0;
    for (; !signal.aborted; visits++) {
      await this.#visit();
      await sleep(pauseMs);
    }
    return visits;
  }

  /** The second user writes and reads. Like most applications, it retries nothing. */
  async #visit(): Promise<void> {
    const steps = {
      '/db/execute': 'REPLACE INTO visit VALUES (1, random())',
      '/db/query': 'SELECT count(*) FROM visit',
    };
    for (const [path, sql] of Object.entries(steps)) {
      const options = {
        user: undefined,
        headers: { authorization: bystander.bearer },
        body: JSON.stringify([sql]),
      };
      const { status, text } = await this.#cluster.request(this.#attacked, path, options);
      assert.ok(status === 200 && !text.includes('"error"'), `the second user got ${text}`);
    }
  }

  /** Loads a dump of the database, and then resets the attacker's tables. */
  async #reload(): Promise<void> {
    const cluster = this.#cluster;
    const dump = await cluster.request(0, '/db/backup?fmt=sql');
    assert.equal(dump.status, 200, `the dump failed: ${dump.text}`);
    const headers = { 'content-type': 'text/plain' };
    const load = await cluster.request(0, '/db/load?replace', { body: dump.text, headers });
    await cluster.execute(0, schema);
    assert.ok(!load.text.includes('"error"'), `the dump does not load: ${load.text}`);
  }
}

const apiTitle = 'stockade-api-server';

const peakMemoryMiB = async (nodes: readonly number[], signal: AbortSignal): Promise<number> => {
  const sample = (): number => Math.max(...nodes.map((pid) => memoryMiBOf([pid])));
  let peakMiB = 0;
  while (!signal.aborted) {
    await sleep(pauseMs);
    peakMiB = Math.max(peakMiB, sample());
  }
  return peakMiB;
};

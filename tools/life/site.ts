// What the operator of the life test has: machines, a backup store and a copy of the CA keys. Its
// methods are the parts that several procedures of the manual share.
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { documentedArgs } from '#test/e2e/support/documented-commands.ts';
import { removeDirectory } from '#test/harness/files.ts';
import { eventually } from '#test/harness/wait.ts';
import type { RandomInteger } from '../soak/seeded-random.ts';
import { Client } from './client.ts';
import { Machine } from './machine.ts';
import type { Terminal } from './terminal.ts';

/** Machines take turns with this many addresses. */
export const addressCount = 9;

/** Backups, their expiry and drills all happen within a run. */
const backupSettings = {
  store: 'backups.json',
  interval: '2m',
  keepFor: '5m',
  drillInterval: '3m',
  rebuild: true,
};

export interface SiteOptions {
  readonly directory: string;
  readonly portBase: number;
  readonly terminal: Terminal;
  readonly randomInteger: RandomInteger;
}

export class Site {
  /** Between two steps, all of them run. */
  voters: readonly Machine[] = [];
  readonly store: string;
  readonly storeFile: string;
  readonly #options: SiteOptions;
  #client: Client | undefined;
  #renewer: Machine | undefined;
  #machineCount = 0;

  constructor(options: SiteOptions) {
    this.#options = options;
    this.store = this.pathOf('store');
    this.storeFile = this.pathOf('backups.json');
    createStore(this.store);
    writeStoreFile(this.storeFile, this.store);
  }

  get client(): Client {
    return this.#client ?? assert.fail('there is no cluster yet');
  }

  /** The voter that has the CA keys. */
  get renewer(): Machine {
    return this.#renewer ?? assert.fail('there is no cluster yet');
  }

  pathOf(file: string): string {
    return join(this.#options.directory, file);
  }

  /** A random voter. */
  pick(except?: Machine): Machine {
    const candidates = this.voters.filter((voter) => voter !== except);
    return candidates[this.#options.randomInteger(candidates.length)] ?? assert.fail();
  }

  /** A machine whose directory does not exist yet. By default, its name and address are unused. */
  newMachine(reused: { readonly name?: string; readonly port?: number } = {}): Machine {
    const { portBase, terminal } = this.#options;
    let port: number;
    do {
      this.#machineCount += 1;
      port = portBase + 10 * (this.#machineCount % addressCount);
    } while (this.voters.map((voter) => voter.port).includes(port));
    const name = reused.name ?? `n${this.#machineCount}`;
    const directory = this.pathOf(`machine-${this.#machineCount}`);
    return new Machine(name, directory, reused.port ?? port, terminal);
  }

  /** "Scheduled backups" in docs/guides/backups.md. */
  configureBackups(machine: Machine): void {
    writeStoreFile(machine.pathOf(backupSettings.store), this.store);
    machine.configure('backup.auto', backupSettings);
  }

  /** What a voter receives when it joins. The first node and a read replica need it by hand. */
  configureClusterSettings(machine: Machine): void {
    this.configureBackups(machine);
    machine.configure('cdc.enabled', true);
  }

  /** Starts a cluster from what the store has: "Start again" in docs/guides/restoring.md. */
  async startCluster(first: Machine): Promise<Client> {
    const place = ['--name', first.name, '--advertise', '127.0.0.1', ...first.portOptions];
    const rebuild = this.#client === undefined ? [] : ['--rebuild'];
    await first.run('init', ...place, '--backups', this.storeFile, ...rebuild);
    const client = new Client(first);
    this.configureClusterSettings(first);
    await first.serve();
    return client;
  }

  /** Starts the cluster that the application uses from now on. */
  async startProduction(): Promise<void> {
    const first = this.newMachine();
    this.#client = await this.startCluster(first);
    this.voters = [first];
    this.#renewer = first;
    this.backUpAuthority();
  }

  /** Only when a command asks for it, so the copy knows nothing of nodes that join later. */
  backUpAuthority(): void {
    copyDirectory(this.renewer.pathOf('authority'), this.pathOf('authority'));
  }

  /** Gives the copy of the CA keys to another voter, if the one that had them is gone. */
  async maybeAppointRenewer(): Promise<void> {
    if (this.voters.includes(this.renewer)) return;
    const successor = this.pick();
    this.#renewer = successor;
    copyDirectory(this.pathOf('authority'), successor.pathOf('authority'));
    successor.configure('ca.directory', 'authority');
    if (successor.isStarted) await successor.restart();
  }

  /** Admits and starts a node. It gets only the settings that `join` writes or asks for. */
  async join(machine: Machine, ...admitOptions: readonly string[]): Promise<void> {
    const { terminal } = this.#options;
    const values = { NAME: machine.name, NODE: this.renewer.directory };
    const admit = terminal.start(...documentedArgs('admit-again', values), ...admitOptions);
    const [, token = ''] = await admit.waitForOutput(/^stockade join (STK1-\S+)\n/m);
    const place = { TOKEN: token, DIRECTORY: machine.directory, HOST: '127.0.0.1' };
    const args = [...documentedArgs('join-again', place), '--no-start', ...machine.portOptions];
    const output = await terminal.run(...args);
    if (/NOT copied.*backup\.auto\.rebuild/s.test(output))
      machine.configure('backup.auto.rebuild', true);
    await machine.serve();
    const admitted = await terminal.finish(admit);
    assert.equal(admitted.code, 0, admitted.output);
  }

  /** Waits until a node that has joined votes, and sends it a share of the writes. */
  async addVoter(machine: Machine): Promise<void> {
    await eventually(`${machine.name} is a voter`, async () => {
      const status = await this.client.status(machine);
      return status?.store.nodes.some((one) => one.id === machine.name && one.suffrage === 'voter');
    });
    this.voters = [...this.voters, machine];
  }

  /** "Removing a node" in docs/guides/operations.md. */
  async remove(machine: Machine): Promise<void> {
    this.voters = this.voters.filter((voter) => voter !== machine);
    const values = { NAME: machine.name, NODE: this.pick().directory };
    await this.#options.terminal.run(...documentedArgs('remove-name', values));
    await machine.stop();
  }

  /** In real life months pass between two steps, and the logs no longer reach back to the last. */
  async maybeCompactLogs(): Promise<void> {
    if (this.#options.randomInteger(2) === 0) return;
    for (const voter of this.voters)
      await eventually(`${voter.name} compacts its log`, () => this.client.compactLog(voter));
  }

  async transferTo(machine: Machine): Promise<void> {
    await this.pick().run('transfer', machine.name);
  }
}

/** An empty store, which a new cluster can tell from a disk that is not mounted. */
export const createStore = (directory: string): void => {
  mkdirSync(directory, { mode: 0o700, recursive: true });
  writeFileSync(join(directory, 'stockade-store'), '');
};

export const writeStoreFile = (path: string, store: string): void =>
  writeFileSync(path, JSON.stringify({ type: 'directory', path: store }), { mode: 0o600 });

/** Replaces `to`, and keeps the modes. */
export const copyDirectory = (from: string, to: string): void => {
  removeDirectory(to);
  execFileSync('cp', ['-a', '--sparse=always', from, to], { stdio: 'pipe' });
};

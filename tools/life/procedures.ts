// The procedures of the manual, done correctly. Each names its guide in docs/guides.
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { existsSync, readFileSync, rmSync } from 'node:fs';
import { promisify } from 'node:util';
import { exitCodes } from '#base/command-line/exit-code.ts';
import { documentedArgs } from '#test/e2e/support/documented-commands.ts';
import { certsProgram } from '#test/support/programs.ts';
import type { Machine } from './machine.ts';
import type { Site } from './site.ts';
import type { Step, StepContext } from './step.ts';
import type { Terminal } from './terminal.ts';

const namesOf = (machines: readonly Machine[]): string => machines.map(({ name }) => name).join();

const killAll = (machines: readonly Machine[]) =>
  Promise.all(machines.map((machine) => machine.stop('SIGKILL')));

const startAll = (machines: readonly Machine[]) =>
  Promise.all(machines.map((machine) => machine.serve()));

const serverOptions = (site: Site): readonly string[] => [
  '--server',
  site.pick().directory,
  ...site.client.loginOptions,
];

const loadFile = ({ site, terminal }: StepContext, file: string): Promise<string> => {
  const args = documentedArgs('restore-file', { FILE: file, NODE: site.pick().directory });
  return terminal.run(...args, ...site.client.loginOptions);
};

/** Requires that every voter has other certificates after `work`. */
const requireNewCertificates = async (site: Site, work: () => Promise<unknown>): Promise<void> => {
  const paths = site.voters.flatMap((voter) =>
    ['certs/peer.crt', 'certs/https.crt'].map((file) => voter.pathOf(file)),
  );
  const before = paths.map((path) => readFileSync(path, 'utf8'));
  await work();
  for (const path of paths)
    assert.ok(!before.includes(readFileSync(path, 'utf8')), `${path} was not renewed`);
};

/** "Adding a node" in docs/guides/cluster.md. */
export const grow: Step = {
  name: 'grow',
  votersMax: 3,
  run: async ({ site }) => {
    const machine = site.newMachine();
    await site.join(machine);
    await site.addVoter(machine);
    return machine.name;
  },
};

/** "Read replicas" in docs/guides/operations.md. */
const promote: Step = {
  name: 'promote',
  votersMax: 3,
  run: async ({ site }) => {
    const machine = site.newMachine();
    await site.join(machine, '--read-replica');
    site.configureClusterSettings(machine);
    await machine.restart();
    await site.pick().run('promote', machine.name);
    await site.addVoter(machine);
    return machine.name;
  },
};

/** "Removing a node" in docs/guides/operations.md. */
export const shrink: Step = {
  name: 'shrink',
  votersMin: 2,
  run: async ({ site }) => {
    const machine = site.pick();
    await site.remove(machine);
    await site.maybeAppointRenewer();
    return machine.name;
  },
};

/**
 * "Replacing a node" in docs/guides/recovery.md. The new node then leads, which shows what it
 * lacks.
 */
const replace: Step = {
  name: 'replace',
  votersMin: 3,
  run: async ({ site, application, randomInteger }) => {
    const lost = site.pick();
    const detail = lost === site.renewer ? `${lost.name}, which had the CA keys` : lost.name;
    await lost.stop('SIGKILL');
    await application.nextWrite();
    await site.remove(lost);
    await site.maybeAppointRenewer();
    const { name, port } = lost;
    const machine = site.newMachine(randomInteger(2) === 0 ? { name } : { name, port });
    await site.join(machine);
    await site.addVoter(machine);
    await site.transferTo(machine);
    return detail;
  },
};

/** "Restarting" in docs/guides/operations.md. */
const transfer: Step = {
  name: 'transfer',
  votersMin: 2,
  run: async ({ site }) => (await site.pick().run('transfer')).trim(),
};

/** docs/guides/recovery.md: a node is down, and its disk is intact. */
const crash: Step = {
  name: 'crash',
  run: async ({ site, randomInteger }) => {
    const machines = randomInteger(2) === 0 ? site.voters : [site.pick()];
    await killAll(machines);
    await startAll(machines);
    return namesOf(machines);
  },
};

/** "Renewing" in docs/guides/certificates.md. */
const renew: Step = {
  name: 'renew',
  run: async ({ site }) => {
    await requireNewCertificates(site, () => site.renewer.run('renew'));
    return `on ${site.renewer.name}`;
  },
};

/** Once the first node is gone, a rotation stops for the certificate of `admin` that it had. */
const finishRotation = async (renewer: Machine, terminal: Terminal): Promise<void> => {
  const args = ['rotate-ca', '--clients-ready', '--data', renewer.directory];
  const { code, output } = await terminal.attempt(...args);
  if (code === exitCodes.done) return;
  const isLost = !existsSync(renewer.pathOf('admin.crt'));
  assert.ok(isLost && output.includes('still valid: user:admin'), output);
  const revoke = ['revoke', 'user:admin', '--authority', renewer.pathOf('authority')];
  await promisify(execFile)(process.execPath, [certsProgram, ...revoke]);
  await terminal.run(...args);
};

/** "Replacing a CA" in docs/guides/certificates.md. */
const rotateCa: Step = {
  name: 'rotate-ca',
  run: async ({ site, terminal }) => {
    const { renewer, client } = site;
    const clientCa = renewer.pathOf('authority/client-ca.crt');
    await requireNewCertificates(site, async () => {
      const { code, output } = await terminal.attempt('rotate-ca', '--data', renewer.directory);
      assert.ok(code === exitCodes.safetyCheck && output.includes('--clients-ready'), output);
      client.trust(clientCa);
      await finishRotation(renewer, terminal);
    });
    client.trust(clientCa);
    site.backUpAuthority();
    return `on ${renewer.name}`;
  },
};

/**
 * "The quorum is lost" in docs/guides/recovery.md. With the file that it offers, it keeps what was
 * archived.
 */
const recover: Step = {
  name: 'recover',
  votersMin: 3,
  run: async (context) => {
    const { site, terminal, application, oracle, randomInteger } = context;
    const survivor = site.pick();
    if (randomInteger(2) === 0) await survivor.stop('SIGKILL');
    const archived = await application.nextWrite();
    await oracle.waitForArchive(archived.index, site.pick(survivor));
    await killAll(site.voters);
    await application.stop();
    application.acceptLossAfter(archived);

    const values = { SURVIVOR: survivor.pathOf('data'), n1: survivor.name };
    const output = await terminal.run(...documentedArgs('epoch', values));
    site.voters = [survivor];
    await site.maybeAppointRenewer();
    await survivor.serve();
    const [, offered, file] = /^\s*stockade (restore .* --output (\S+))$/m.exec(output) ?? [];
    if (offered === undefined || file === undefined) return `from ${survivor.name}`;
    await terminal.run(...offered.split(' '));
    await loadFile(context, file);
    rmSync(site.pathOf(file));
    return `from ${survivor.name}, and the store, which was ahead`;
  },
};

/** "Get the data back" in docs/guides/restoring.md. */
const restoreMoment: Step = {
  name: 'restore-moment',
  run: async ({ site, terminal, application, oracle }) => {
    const kept = await application.nextWrite();
    const moment = new Date().toISOString();
    await application.nextWrite();
    const index = await application.execute('DELETE FROM t');
    await oracle.waitForArchive(index, site.renewer);
    await application.stop();
    application.acceptLossAfter(kept);
    const target = ['--store', site.storeFile, '--to', moment];
    await terminal.run('restore', ...target, '--force', ...serverOptions(site));
    return 'before a DELETE';
  },
};

/** docs/guides/backups.md. */
const restoreFile: Step = {
  name: 'restore-file',
  run: async (context) => {
    const { site, terminal, application } = context;
    const file = site.pathOf('backup.sqlite');
    const kept = await application.nextWrite();
    await terminal.run('backup', file, ...serverOptions(site));
    await application.execute('DROP TABLE IF EXISTS t');
    await loadFile(context, file);
    application.acceptLossAfter(kept);
    rmSync(file);
    return 'before a DROP';
  },
};

/** "Start again" in docs/guides/restoring.md. It keeps what was archived. */
const rebuild: Step = {
  name: 'rebuild',
  run: async ({ site, application, oracle }) => {
    const archived = await application.nextWrite();
    await oracle.waitForArchive(archived.index, site.renewer);
    await killAll(site.voters);
    await application.stop();
    application.acceptLossAfter(archived);
    await site.startProduction();
    return `on ${site.renewer.name}`;
  },
};

export const procedures: readonly Step[] = [
  grow,
  promote,
  shrink,
  replace,
  transfer,
  crash,
  renew,
  rotateCa,
  recover,
  restoreMoment,
  restoreFile,
  rebuild,
];

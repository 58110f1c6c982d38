// Mistakes of an operator. Each waits for its alarm, and then does what the manual says.
import assert from 'node:assert/strict';
import { renameSync } from 'node:fs';
import { eventually } from '#test/harness/wait.ts';
import type { Client } from './client.ts';
import type { Machine } from './machine.ts';
import { copyDirectory, createStore, writeStoreFile } from './site.ts';
import type { Step, StepContext } from './step.ts';

/** Lets a node that is not part of production store a row that the application never writes. */
const archiveForeignRow = async ({ oracle }: StepContext, machine: Machine, client: Client) => {
  const index = await eventually(`${machine.name} accepts a write`, () =>
    client.execute(machine, 'REPLACE INTO t VALUES (-1)'),
  );
  await oracle.waitForArchive(index, machine, client);
};

/** Returns the alarm. It must outlast a restart or a new leader, which an operator may try. */
const requireFork = async ({ site, oracle, randomInteger }: StepContext): Promise<string> => {
  let alarm = await oracle.requireAlarm('archive_forked');
  if (randomInteger(2) === 0) {
    await site.maybeCompactLogs();
    if (site.voters.length === 1) await site.renewer.restart();
    else await site.renewer.run('transfer');
    alarm = await oracle.requireAlarm('archive_forked');
  }
  await oracle.requireRestoreToStop();
  return alarm;
};

/** Copies an idle voter, as a snapshot of its disk would, and gives the copy another address. */
const copyVoter = async ({ site, terminal }: StepContext): Promise<Machine> => {
  const original = site.pick();
  const copy = site.newMachine({ name: original.name });
  await eventually('no temporary file vanishes during the copy', async () => {
    try {
      copyDirectory(original.directory, copy.directory);
      return true;
    } catch {
      return false;
    }
  });
  for (const key of ['listen', 'advertise']) {
    copy.configure(`http.${key}`, `127.0.0.1:${copy.port}`);
    copy.configure(`peer.${key}`, `127.0.0.1:${copy.port + 1}`);
  }
  if (site.voters.length > 1)
    await terminal.run('recover', copy.directory, '--voters', copy.name, '--apply');
  return copy;
};

/** "Resolving a fork" in docs/guides/restoring.md: a copy of a node has run. */
const runCopy = async (context: StepContext, original: 'busy' | 'idle'): Promise<string> => {
  const { site, terminal, application, oracle } = context;
  await oracle.waitForArchive((await application.stop()).index, site.renewer);
  const copy = await copyVoter(context);
  if (original === 'busy') {
    application.start();
    await oracle.waitForArchive((await application.nextWrite()).index, site.renewer);
  }
  await site.maybeCompactLogs();
  await copy.serve();
  await archiveForeignRow(context, copy, site.client);
  const { archive } = await eventually('the copy responds', () => site.client.status(copy));
  await copy.stop();
  application.start();

  const alarm = await requireFork(context);
  const timeline = String(archive?.timeline);
  assert.doesNotMatch(alarm, new RegExp(`writes timeline ${timeline}\\b`));
  const history = ['--store', site.storeFile, '--timeline', timeline];
  await terminal.run('backups', 'discard', ...history, '--force');
  return `of ${copy.name}, in timeline ${timeline}`;
};

const clone: Step = { name: 'clone', run: (context) => runCopy(context, 'busy') };

/** This copy has all that is archived, so it continues the timeline of its original. */
const idleClone: Step = {
  name: 'idle-clone',
  votersMax: 1,
  run: (context) => runCopy(context, 'idle'),
};

/** "Resolving a fork" in docs/guides/restoring.md: a staging cluster gets production's settings. */
const secondCluster: Step = {
  name: 'second-cluster',
  run: async (context) => {
    const { site, terminal } = context;
    const staging = site.newMachine();
    const client = await site.startCluster(staging);
    await archiveForeignRow(context, staging, client);
    const [, cluster = ''] = await eventually('the staging cluster names its objects', async () => {
      const alarms = (await client.status(staging))?.alarms ?? [];
      return /This one is (\w+)/.exec(alarms.map(({ message }) => message).join()) ?? undefined;
    });
    await staging.stop();
    await requireFork(context);
    const history = ['--store', site.storeFile, '--cluster', cluster];
    await terminal.run('backups', 'discard', ...history, '--force');
    return `on ${staging.name}`;
  },
};

/** "When the leader does not archive" in docs/guides/backups.md. */
const forgottenSetting: Step = {
  name: 'forgotten-setting',
  votersMin: 2,
  run: async ({ site, oracle }) => {
    const machine = site.pick();
    machine.configure('backup', undefined);
    await machine.restart();
    await site.transferTo(machine);
    // After another election, the backups go on.
    await oracle.requireAlarmOrRestore('archive_unknown');
    await site.maybeCompactLogs();
    site.configureBackups(machine);
    await machine.restart();
    return `on ${machine.name}`;
  },
};

/** A voter's store is a local directory instead of the shared one. */
const ownStore: Step = {
  name: 'own-store',
  votersMin: 2,
  run: async ({ site, application, oracle }) => {
    const machine = site.pick();
    await machine.stop();
    createStore(machine.pathOf('store'));
    writeStoreFile(machine.pathOf('backups.json'), machine.pathOf('store'));
    await machine.serve();
    await site.transferTo(machine);
    await oracle.waitForArchive((await application.nextWrite()).index, machine);
    await oracle.requireAlarm('store_not_shared');
    await site.maybeCompactLogs();
    await machine.stop();
    site.configureBackups(machine);
    await machine.serve();
    return `on ${machine.name}`;
  },
};

/** "When the store is down" in docs/guides/backups.md. */
const missingStore: Step = {
  name: 'missing-store',
  run: async ({ site, oracle }) => {
    const elsewhere = site.pathOf('moved-store');
    renameSync(site.store, elsewhere);
    await oracle.requireAlarm('archive_failed');
    await site.maybeCompactLogs();
    renameSync(elsewhere, site.store);
    return 'until the alarm';
  },
};

/** "Appointing another voter" in docs/guides/certificates.md. */
const removedRenewer: Step = {
  name: 'removed-renewer',
  votersMin: 2,
  run: async ({ site, oracle }) => {
    const removed = site.renewer;
    await site.remove(removed);
    await oracle.requireAlarm('renewer_missing');
    await site.maybeAppointRenewer();
    await site.renewer.run('renew');
    return `${removed.name}, succeeded by ${site.renewer.name}`;
  },
};

export const mistakes: readonly Step[] = [
  clone,
  idleClone,
  secondCluster,
  forgottenSetting,
  ownStore,
  missingStore,
  removedRenewer,
];

// The checks of the life test. They see only what an operator can: the API, the alarms, and the
// file that `stockade restore` writes when it is given no choice of a state.
import { rmSync } from 'node:fs';
import { DatabaseSync } from 'node:sqlite';
import { systemClock } from '#base/io/clock.ts';
import { pollUntil } from '#base/io/timers.ts';
import type { AlarmName } from '#base/telemetry/alarm-table.ts';
import { eventually } from '#test/harness/wait.ts';
import type { AcknowledgedWrite, Application } from './application.ts';
import type { Client } from './client.ts';
import { Consumer } from './consumer.ts';
import type { Machine } from './machine.ts';
import type { Site } from './site.ts';
import type { Terminal } from './terminal.ts';

/** By then a restore is right or an alarm is raised, and an alarm without a cause is cleared. */
const deadlineMs = 180_000;
const pollMs = 1000;
const alarmPollMs = 3000;
/** Longer than the minute between the nodes' own checks. */
const quietMs = 75_000;

const selectRows = 'SELECT id FROM t';

export class Oracle {
  readonly #site: Site;
  readonly #application: Application;
  readonly #terminal: Terminal;
  readonly #consumer = new Consumer();

  constructor(site: Site, application: Application, terminal: Terminal) {
    this.#site = site;
    this.#application = application;
    this.#terminal = terminal;
  }

  /**
   * After a correct procedure, every voter, the mirror of a consumer of changes and a restore have
   * the writes, and no alarm remains.
   */
  async requireSafe(): Promise<void> {
    const write = await this.#application.nextWrite();
    for (const voter of this.#site.voters) await this.#requireRows(voter, write);
    await this.#requireMirror(write);
    await this.#requireRestore(write);
    await this.#requireAlarmsToClear();
  }

  /** After a mistake, its alarm is raised. Returns the message. */
  async requireAlarm(cause: AlarmName): Promise<string> {
    const alarm = await this.requireAlarmOrRestore(cause);
    return alarm ?? this.#fail(`${cause} is not raised, although a restore is right by now`);
  }

  /** For a mistake that may be harmless: without its alarm, a restore must be right. */
  async requireAlarmOrRestore(cause: AlarmName): Promise<string | undefined> {
    const write = await this.#application.nextWrite();
    let alarm: string | undefined;
    const isRaised = async (): Promise<boolean> => {
      alarm = (await this.#alarms()).find((text) => text.startsWith(cause));
      return alarm !== undefined;
    };
    if (await pollUntil(isRaised, deadlineMs, systemClock, alarmPollMs)) return alarm;
    const fault = await this.#findRestoreFault(write);
    if (fault !== undefined) await this.#fail(`${fault}, without ${cause}`);
    return undefined;
  }

  /** While a store has two histories, a restore must not choose one. */
  async requireRestoreToStop(): Promise<void> {
    const { code } = await this.#restore();
    if (code === 0) await this.#fail('a restore chooses between two histories');
  }

  /** Finds the false alarms that come later than the next step would. */
  async requireQuiet(): Promise<void> {
    const hasAlarm = async (): Promise<boolean> => (await this.#alarms()).length > 0;
    if (await pollUntil(hasAlarm, quietMs, systemClock, alarmPollMs))
      await this.#fail('a cluster that is left alone raises an alarm');
  }

  /** Waits until a node reports that an entry is archived, and that its timeline has a backup. */
  async waitForArchive(index: number, machine: Machine, client = this.#site.client): Promise<void> {
    if (!(await reportsArchived(client, machine, index)))
      await this.#fail(`${machine.name} does not report entry ${index} as archived`);
  }

  async #requireRows(voter: Machine, write: AcknowledgedWrite): Promise<void> {
    const ids = await eventually(`${voter.name} has the newest write`, async () => {
      voter.requireNoExit();
      const rows = await this.#site.client.query(voter, selectRows);
      return rows?.includes(write.id) && rows;
    });
    const fault = this.#application.findFault(ids, write);
    if (fault !== undefined) await this.#fail(`${voter.name} ${fault}`);
    this.#application.settle(ids, write);
  }

  async #requireMirror(write: AcknowledgedWrite): Promise<void> {
    const { client, voters, renewer } = this.#site;
    // Not `pick`, which would change the steps that a seed draws.
    const voter = voters[write.id % voters.length] ?? renewer;
    const ids = await this.#consumer.catchUp(client, voter, write.index);
    const fault = this.#application.findFault(ids, write);
    if (fault !== undefined) await this.#fail(`the mirror of a consumer at ${voter.name} ${fault}`);
  }

  async #requireRestore(write: AcknowledgedWrite): Promise<void> {
    const { client, renewer } = this.#site;
    // The report only says when to try. It is not believed.
    const isReported = await reportsArchived(client, renewer, write.index);
    const fault = await this.#findRestoreFault(write);
    if (fault !== undefined) await this.#fail(fault);
    if (!isReported) await this.#fail(`${renewer.name} does not report what can be restored`);
  }

  async #requireAlarmsToClear(): Promise<void> {
    const isClear = async (): Promise<boolean> => (await this.#alarms()).length === 0;
    if (!(await pollUntil(isClear, deadlineMs, systemClock, alarmPollMs)))
      await this.#fail('an alarm remains after a correct procedure');
  }

  async #findRestoreFault(write: AcknowledgedWrite): Promise<string | undefined> {
    const { code, output, path } = await this.#restore();
    if (code !== 0) return `a restore exits with ${code}: ${output.trim()}`;
    using database = new DatabaseSync(path);
    const rows = database.prepare(selectRows).all();
    const fault = this.#application.findFault(
      rows.map(({ id }) => Number(id)),
      write,
    );
    return fault && `a restore exits with 0, but ${fault}`;
  }

  async #restore() {
    const path = this.#site.pathOf('restored.sqlite');
    rmSync(path, { force: true });
    const args = ['restore', '--store', this.#site.storeFile, '--output', path];
    return { ...(await this.#terminal.attempt(...args)), path };
  }

  /** Those of all running voters. Each begins with its name. */
  async #alarms(): Promise<readonly string[]> {
    const { voters, client } = this.#site;
    const all: string[] = [];
    for (const voter of voters.filter(({ isStarted }) => isStarted)) {
      const { alarms } = await eventually(`${voter.name} reports its alarms`, () => {
        voter.requireNoExit();
        return client.status(voter);
      });
      all.push(...alarms.map(({ name, message }) => `${name} on ${voter.name}: ${message}`));
    }
    return all;
  }

  async #fail(finding: string): Promise<never> {
    throw new Error(`${finding}. Alarms: ${(await this.#alarms()).join('; ') || 'none'}`);
  }
}

/** Whether a node says, before the deadline, that the state with this entry can be restored. */
const reportsArchived = (client: Client, machine: Machine, index: number): Promise<boolean> => {
  const isRestorable = async (): Promise<boolean> => {
    machine.requireNoExit();
    const archive = (await client.status(machine))?.archive;
    const ranges = archive?.ranges ?? [];
    return ranges.some(
      (range) => range.timeline === archive?.timeline && range.last_index >= index,
    );
  };
  return pollUntil(isRestorable, deadlineMs, systemClock, pollMs);
};

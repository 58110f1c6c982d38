// Groups a node's background work: scheduled backups, maintenance, the change webhook, and the
// restore at cluster creation.

import type { ScheduledBackups } from '#backup/scheduled/scheduled-backups.ts';
import type { Webhook } from '#cdc/webhook.ts';
import type { BackendRefusal } from '#protocol/backend.ts';
import { refused } from '#protocol/write-request.ts';
import type { RestoreAtStart, RestoreContext } from '#server/recovery/restore-at-start.ts';
import type { Sample } from '#telemetry/exposition.ts';
import type { Maintenance } from './maintenance.ts';

export interface BackgroundTasksOptions {
  readonly backups: ScheduledBackups | undefined;
  readonly restore: RestoreAtStart | undefined;
  /** Undefined if change capture is disabled. */
  readonly webhook: Webhook | undefined;
  readonly maintenance: Maintenance;
  readonly restoreContext: RestoreContext;
}

export class BackgroundTasks {
  readonly #tasks: BackgroundTasksOptions;

  constructor(tasks: BackgroundTasksOptions) {
    this.#tasks = tasks;
  }

  /** The node serves no reads or writes until the restore is complete. */
  get isRestoring(): boolean {
    return this.#tasks.restore?.isPending === true;
  }

  /** Why writes are refused, if they are. */
  get writeRefusal(): BackendRefusal | undefined {
    if (!this.isRestoring) return undefined;
    return refused('not_ready', 'a backup is being restored; try again later');
  }

  /** Sections of `/status`. Undefined for a feature that is off. */
  get status(): {
    readonly backups: Readonly<Record<string, unknown>> | undefined;
    readonly cdc: Readonly<Record<string, unknown>> | undefined;
  } {
    const { backups, webhook } = this.#tasks;
    return { backups: backups?.status(), cdc: webhook?.status() };
  }

  /** Handles a peer RPC. Returns false if the method belongs to another component. */
  handleCall(...[from, method, payload, reply]: Parameters<Webhook['handleCall']>): boolean {
    return this.#tasks.webhook?.handleCall(from, method, payload, reply) === true;
  }

  samples(): readonly Sample[] {
    const { backups, maintenance, webhook } = this.#tasks;
    const samples = [...(backups?.samples() ?? []), ...(webhook?.samples() ?? [])];
    return [...samples, ...maintenance.samples()];
  }

  start(): void {
    const { restore, restoreContext } = this.#tasks;
    void restore?.run(restoreContext);
  }

  stop(): void {
    this.#tasks.backups?.stop();
    this.#tasks.webhook?.stop();
    this.#tasks.maintenance.stop();
    this.#tasks.restore?.stop();
  }
}

// Groups a node's background work: scheduled backups, maintenance, the change webhook, and the
// restore at cluster creation.

import type { ScheduledBackups } from '#backup/scheduled/scheduled-backups.ts';
import type { Webhook } from '#cdc/webhook.ts';
import type { BackendRefusal } from '#protocol/backend.ts';
import { refused } from '#protocol/write-request.ts';
import type { RestoreAtStart, RestoreLoop } from '#server/recovery/restore-at-start.ts';
import type { Sample } from '#telemetry/exposition.ts';
import type { Maintenance } from './maintenance.ts';

export interface BackgroundTasksOptions {
  readonly backups: ScheduledBackups | undefined;
  readonly restore: RestoreAtStart | undefined;
  /** Undefined if no webhook is configured. */
  readonly webhook: Webhook | undefined;
  readonly maintenance: Maintenance;
  readonly loop: RestoreLoop;
}

export class BackgroundTasks {
  readonly #parts: BackgroundTasksOptions;

  constructor(parts: BackgroundTasksOptions) {
    this.#parts = parts;
  }

  /** The node serves no reads or writes until the restore is complete. */
  get isRestoring(): boolean {
    return this.#parts.restore?.isPending === true;
  }

  /** Why writes are refused, if they are. */
  get closed(): BackendRefusal | undefined {
    if (!this.isRestoring) return undefined;
    return refused('not_ready', 'a backup is being restored; try again later');
  }

  /** Sections of `/status`. Undefined for a feature that is off. */
  get status(): {
    readonly backups: Readonly<Record<string, unknown>> | undefined;
    readonly cdc: Readonly<Record<string, unknown>> | undefined;
  } {
    const { backups, webhook } = this.#parts;
    return { backups: backups?.status(), cdc: webhook?.status() };
  }

  /** Handles a peer RPC. Returns false if the method belongs to another component. */
  handleCall(...[from, method, payload, reply]: Parameters<Webhook['handleCall']>): boolean {
    return this.#parts.webhook?.handleCall(from, method, payload, reply) === true;
  }

  samples(): readonly Sample[] {
    const { backups, maintenance, webhook } = this.#parts;
    const own = [...(backups?.samples() ?? []), ...(webhook?.samples() ?? [])];
    return [...own, ...maintenance.samples()];
  }

  start(): void {
    const { restore, loop } = this.#parts;
    void restore?.run(loop);
  }

  stop(): void {
    this.#parts.backups?.stop();
    this.#parts.webhook?.stop();
    this.#parts.maintenance.stop();
    this.#parts.restore?.stop();
  }
}

// On the node that has the CA keys: watches the certificates of all members, and starts a job when
// one is due. Only the job reads the keys, and it exits when it is done.

import type { ConfiguredFiles } from '#base/configured-files/file-group.ts';
import { tryRefresh } from '#base/configured-files/file-group.ts';
import { toCodedError } from '#base/errors.ts';
import { type Job, startJob } from '#base/ipc/job.ts';
import type { Alarms } from '#base/telemetry/alarms.ts';
import type { Logger } from '#base/telemetry/logger.ts';
import type { NodeConfig } from '#config/config.ts';
import { describeReadOnly } from './own-certificates.ts';
import { dueCertificates, type RenewalJob, type RenewalService } from './renewal-messages.ts';

const program = new URL('../../../certs-tool/renewal-main.ts', import.meta.url);

/** The delays before the next check. Short lifetimes shorten them. */
const firstMs = 2000;
const idleMs = 60_000;
/** A member that is down may be waiting for a certificate when it returns. */
const memberMissingMs = 10_000;
const afterFailureMs = 600_000;
const checksPerLifetimeMin = 30;

export interface AutomaticRenewalOptions {
  readonly settings: NodeConfig['ca'];
  readonly service: RenewalService;
  readonly alarms: Pick<Alarms, 'raise' | 'clear'>;
  /** Has `ca.directory`. */
  readonly files: ConfiguredFiles;
  readonly log: Logger;
}

/** Does nothing without `ca.directory`. */
export class AutomaticRenewal implements Disposable {
  readonly #options: AutomaticRenewalOptions;
  #timer: NodeJS.Timeout | undefined;
  #job: Job<RenewalJob> | undefined;
  #isStopped = false;

  constructor(options: AutomaticRenewalOptions) {
    this.#options = options;
    const { directory } = options.settings;
    if (directory !== undefined) this.#schedule(directory, firstMs);
  }

  [Symbol.dispose](): void {
    this.#isStopped = true;
    clearTimeout(this.#timer);
    this.#job?.release();
  }

  #schedule(directory: string, delayMs: number): void {
    if (this.#isStopped) return;
    const { settings, alarms } = this.#options;
    const check = async (): Promise<void> => {
      try {
        const { nextMs, obstacle } = await this.#check(directory);
        this.#schedule(directory, nextMs);
        if (obstacle === undefined) alarms.clear('renewal_failed');
        else alarms.raise('renewal_failed', `the next renewal will fail: ${obstacle}`);
      } catch (error) {
        if (this.#isStopped) return;
        const { message, details } = toCodedError(error);
        const hint = details.hint ?? 'Run "stockade renew" to try again now.';
        alarms.raise('renewal_failed', `certificates cannot be renewed: ${message}. ${hint}`);
        this.#schedule(directory, afterFailureMs);
      }
    };
    const waitMs = Math.min(delayMs, settings.lifetime / checksPerLifetimeMin);
    this.#timer = setTimeout(() => void check(), waitMs);
  }

  /** Returns the delay before the next check, and what would prevent a later renewal. */
  async #check(directory: string): Promise<{ nextMs: number; obstacle?: string | undefined }> {
    const { service, files, log } = this.#options;
    await tryRefresh(files);
    // The operator has taken the CA offline. The expiry alarm says when it is needed.
    if (files.status(directory) === undefined) return { nextMs: idleMs };
    const { reports, missing, lifetimeMs, hasQuorum } = await service.surveyCertificates();
    const isDue = reports.some(([, one]) => dueCertificates(one, lifetimeMs).length > 0);
    if (isDue && !this.#isStopped) {
      const job = startJob<RenewalJob>(program, 'stockade-renewal');
      this.#job = job;
      job.channel.serve(
        {
          surveyCertificates: () => service.surveyCertificates(),
          orderCertificates: (request) => service.orderCertificates(request),
        } satisfies RenewalService,
        { errorOf: toCodedError },
      );
      for (const line of await job.calls.renew(directory).finally(job.release)) log.info(line);
    }
    const [obstacle] = reports.flatMap(([name, { readOnlyDirectory }]) =>
      readOnlyDirectory === undefined ? [] : [describeReadOnly(name, readOnlyDirectory)],
    );
    return { nextMs: missing.length > 0 || !hasQuorum ? memberMissingMs : idleMs, obstacle };
  }
}

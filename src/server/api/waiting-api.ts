// Serves /status, /metrics and /readyz while a node waits for `cluster.bootstrapExpect`. These are
// ordinary API servers, so TLS, authentication and auditing work as they do later.

import { blockingFiles } from '#base/configured-files/file-group.ts';
import type { NodeEffects } from '#base/io/effects.ts';
import type { Logger } from '#base/telemetry/logger.ts';
import { version } from '#base/version.ts';
import type { NodeConfig } from '#config/config.ts';
import { readPrivateText } from '#config/data-directory/node-files.ts';
import { type AuditLog, createChildRecorder } from '#security/audit/audit-log.ts';
import type { CertificateExpiry } from '#security/tls/certificate-expiry.ts';
import { apiServerChecks } from './api-checks.ts';
import { ApiServers } from './api-servers.ts';
import { bindAddress } from './listening-handle.ts';
import type { ApiServerStart } from './node-rpc.ts';
import type { NodeService } from './node-service.ts';

/** Nodes that start together form their cluster within this time and never need these servers. */
const startAfterMs = 2000;

interface WaitingApiOptions {
  readonly config: NodeConfig;
  readonly effects: NodeEffects;
  readonly log: Logger;
  readonly start: Omit<ApiServerStart, 'authText' | 'number'>;
  readonly certificates: readonly CertificateExpiry[];
  readonly openAudit: () => AuditLog;
}

export class WaitingApi {
  readonly #options: WaitingApiOptions;
  readonly #resources = new AsyncDisposableStack();
  readonly #timer: NodeJS.Timeout;
  #starting: Promise<void> | undefined;
  #reason = 'looking for the other nodes';

  constructor(options: WaitingApiOptions) {
    this.#options = options;
    this.#timer = setTimeout(() => {
      this.#starting = this.#start().catch((error: unknown) => {
        options.log.error({ err: error }, 'cannot open the API while waiting for the cluster');
      });
    }, startAfterMs);
  }

  setReason(reason: string): void {
    this.#reason = reason;
  }

  /** Frees the API port and the audit log. */
  async [Symbol.asyncDispose](): Promise<void> {
    clearTimeout(this.#timer);
    await this.#starting;
    await this.#resources.disposeAsync();
  }

  async #start(): Promise<void> {
    const { config, effects, log, start, certificates, openAudit } = this.#options;
    const authText = readPrivateText(config.auth.file, effects.files);
    const handle = bindAddress(config.http.listen);
    this.#resources.defer(() => handle.close());
    const audit = openAudit();
    this.#resources.defer(() => audit.close({ event: 'stop' }));
    audit.begin();
    const servers = await ApiServers.start({
      start: { ...start, awaitsCluster: true },
      handle: Promise.resolve(handle),
      files: { certificates: blockingFiles, issuerCa: blockingFiles },
      log,
      authText: () => authText,
      denied: () => [],
      certificates: () => certificates,
      checks: apiServerChecks,
      serviceFor: () => this.#service(audit),
      onBatchEnd: () => undefined,
    });
    this.#resources.defer(() => servers.stop(0));
  }

  #service(audit: AuditLog): Partial<NodeService> {
    const { name } = this.#options.config.node;
    const restarts = { writer: 0, api: 0 };
    return {
      recordAudit: createChildRecorder(audit),
      status: () => ({
        build: { version },
        store: { node_id: name, ready: false },
        waiting: this.#reason,
      }),
      metrics: () =>
        Promise.resolve({
          proposalsInFlight: 0,
          alarms: [],
          samples: [],
          restarts,
          apiServers: [],
        }),
    };
  }
}

// The process that posts captured changes. It exits when the node closes its IPC channel. The next
// sender resumes after the high-water mark.

import { rightsOf } from '#base/confinement/rights.ts';
import { systemEffects } from '#base/io/effects.ts';
import { serveJob, startJob } from '#base/ipc/job.ts';
import type { WebhookSettings } from '#config/settings.ts';
import { changesChecks } from './changes-checks.ts';
import type { ChangesService } from './changes-main.ts';
import { Sender, type SenderState } from './sender.ts';
import { WebhookClient } from './webhook-client.ts';

interface SenderStart {
  readonly directory: string;
  /** Sent to the receiver as `node_id`. */
  readonly node: string;
  readonly history: string;
  readonly webhook: WebhookSettings;
}

/** What the node serves. */
export interface SenderEvents {
  stateChanged(state: SenderState): void;
}

let startedClient: WebhookClient | undefined;

const service = {
  /** Starts posting. This process reads the secrets from their files itself. */
  start: async ({ directory, node, history, webhook }: SenderStart): Promise<void> => {
    const { files, clock } = systemEffects;
    const client = new WebhookClient(webhook, files, () => clock.wallMs());
    startedClient = client;
    // It is killed with this process.
    const { calls } = startJob<ChangesService>(
      new URL('./changes-main.ts', import.meta.url),
      'stockade-changes',
      { checks: changesChecks, rights: rightsOf.changeReader(directory), inGroup: true },
    );
    const sender = new Sender({
      node,
      history,
      settings: webhook,
      signal: new AbortController().signal,
      highWater: await calls.highWater(directory),
      read: (after, bytesMax) => calls.read({ directory, after, bytesMax }),
      post: (body) => client.post(body),
      wait: (ms) => new Promise((resolve) => setTimeout(resolve, ms)),
      onState: events.stateChanged,
    });
    events.stateChanged(sender.state);
    // A rejection makes the process exit. The node logs that and starts another.
    void sender.run();
  },

  /** Reads the secrets again. */
  reload: (): void => startedClient?.reload(),
};

export type SenderService = typeof service;

const events = serveJob(service).notifier<SenderEvents>();

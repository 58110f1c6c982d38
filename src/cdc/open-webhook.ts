// From settings to the posting of captured changes.
import type { NodeConfig } from '#config/config.ts';
import type { WriterSupervisor } from '#workers/writer/writer-supervisor.ts';
import { Webhook, type WebhookOptions } from './webhook.ts';

/** What it is opened with. */
export interface OpenWebhookOptions
  extends Omit<WebhookOptions, 'directory' | 'webhook' | 'keep' | 'transport'> {
  readonly config: NodeConfig;
  readonly supervisor: Pick<WriterSupervisor, 'noteHighWater'>;
  readonly transport: ReturnType<WebhookOptions['transport']>;
}

/** Undefined: changes are not captured here. */
export const openWebhook = (options: OpenWebhookOptions): Webhook | undefined => {
  const { config, supervisor, transport, ...others } = options;
  if (config.cdc === undefined) return undefined;
  return new Webhook({
    ...others,
    directory: config.node.data,
    webhook: config.cdc.webhook,
    keep: (index) => supervisor.noteHighWater(index),
    transport: () => transport,
  });
};

// The settings of change data capture.

import { retentionBytesDefault, retentionBytesMin } from '#db/changes/limits.ts';
import type { Setting } from './setting.ts';
import { parseWebhookSettings, type WebhookSettings, webhookSettings } from './webhook-config.ts';

export interface CdcConfig {
  /** Maximum size of retained events. The oldest are dropped first. */
  readonly retentionBytes: number;
  /** Undefined if no webhook is configured. */
  readonly webhook: WebhookSettings | undefined;
}

export const cdcSettings: readonly Setting[] = [
  {
    key: 'cdc.enabled',
    kind: 'flag',
    defaultValue: 'false',
    description:
      'Capture row changes for GET /db/changes; see docs/guides/change-capture.md. Each entry is then committed separately.',
  },
  {
    key: 'cdc.retentionBytes',
    kind: 'integer',
    defaultValue: String(retentionBytesDefault),
    min: retentionBytesMin,
    max: 1024 ** 4,
    description: 'Bytes of captured changes that this node keeps; the oldest are dropped first.',
  },
  ...webhookSettings,
];

/** Returns undefined if capture is off. @throws CodedError `config_invalid` */
export const parseCdcConfig = (text: (key: string) => string): CdcConfig | undefined => {
  const webhook = parseWebhookSettings(text);
  if (text('cdc.enabled') !== 'true') return undefined;
  return { retentionBytes: Number(text('cdc.retentionBytes')), webhook };
};

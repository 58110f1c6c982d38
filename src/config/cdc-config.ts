// The settings of change data capture.

import { keptEventBytesDefault, keptEventBytesMin } from '#db/changes/limits.ts';
import type { Setting } from './settings.ts';
import { type WebhookSettings, webhookFrom, webhookSettings } from './webhook-config.ts';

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
    standard: 'false',
    meaning:
      'Capture what writes change (docs/guides/change-capture.md): GET /db/changes. Each entry is then applied in a transaction of its own.',
  },
  {
    key: 'cdc.retentionBytes',
    kind: 'whole',
    standard: String(keptEventBytesDefault),
    min: keptEventBytesMin,
    max: 1024 ** 4,
    meaning: 'Bytes of captured changes that this node keeps; the oldest are dropped first.',
  },
  ...webhookSettings,
];

/** Returns undefined if capture is off. @throws CodedError `config_invalid` */
export const cdcConfigFrom = (text: (key: string) => string): CdcConfig | undefined => {
  const webhook = webhookFrom(text);
  if (text('cdc.enabled') !== 'true') return undefined;
  return { retentionBytes: Number(text('cdc.retentionBytes')), webhook };
};

// Declares and validates the webhook settings under `cdc.`.

import { isLoopback } from '#identity/loopback.ts';
import { configError, type Setting } from './setting.ts';

/** Secrets appear only as paths. The sender process reads the files. */
export interface WebhookSettings {
  readonly endpoint: string;
  /** Sent as `service_id` unless empty. */
  readonly serviceId: string;
  readonly rowIdsOnly: boolean;
  /** A regular expression for table names. An empty one matches all tables. */
  readonly tableFilter: string;
  readonly tls: {
    /** Paths of PEM files. If empty, the system CAs and no client certificate are used. */
    readonly ca: string;
    readonly certificate: string;
    readonly key: string;
    /** Defaults to the host of the endpoint if empty. */
    readonly serverName: string;
  };
  /** The file with the signing key; empty for unsigned requests. */
  readonly signatureKeyFile: string;
  /** The file with the bearer token, or empty. */
  readonly bearerFile: string;
  /** Maximum log entries in one request. */
  readonly maxBatchSize: number;
  readonly maxBatchDelayMs: number;
  readonly transmitTimeoutMs: number;
  readonly retry: {
    readonly policy: 'linear' | 'exponential';
    readonly minBackoffMs: number;
    readonly maxBackoffMs: number;
  };
  /** How often the leader broadcasts the high-water mark. */
  readonly highWatermarkIntervalMs: number;
}

const textSetting = (key: string, description: string): Setting => ({
  key,
  kind: 'text',
  defaultValue: '',
  description,
});

const pathSetting = (key: string, description: string): Setting => ({
  key,
  kind: 'path',
  defaultValue: '',
  description,
});

const integerSetting = (
  key: string,
  defaultValue: number,
  [min, max]: readonly [number, number],
  description: string,
): Setting => ({ key, kind: 'integer', defaultValue: String(defaultValue), min, max, description });

const hourMs = 3_600_000;

/** The webhook's entries in the settings table. */
export const webhookSettings: readonly Setting[] = [
  textSetting(
    'cdc.endpoint',
    'The https:// URL to which the leader posts changes. If empty, the webhook is disabled.',
  ),
  textSetting('cdc.serviceId', 'Sent to the receiver as service_id, unless empty.'),
  {
    key: 'cdc.rowIdsOnly',
    kind: 'flag',
    defaultValue: 'false',
    description: 'Post rowids without the values of rows.',
  },
  textSetting('cdc.tableFilter', 'Regular expression: only tables whose names match are posted.'),
  pathSetting('cdc.tls.ca', 'CA (PEM) that verifies the receiver. Defaults to the system CAs.'),
  pathSetting(
    'cdc.tls.certificate',
    'Optional client certificate (PEM) presented to the receiver.',
  ),
  pathSetting('cdc.tls.key', 'Key of that certificate (mode 0600).'),
  textSetting(
    'cdc.tls.serverName',
    "Name expected in the receiver's certificate. Defaults to the host of the endpoint.",
  ),
  pathSetting(
    'cdc.signatureKeyFile',
    'File (mode 0600) with a key of at least 32 characters: requests are signed with HMAC-SHA256.',
  ),
  pathSetting('cdc.bearerFile', 'File (mode 0600) with a token, sent as Authorization: Bearer.'),
  integerSetting('cdc.maxBatchSize', 10, [1, 1000], 'Maximum log entries in one request.'),
  integerSetting(
    'cdc.maxBatchDelayMs',
    200,
    [10, 60_000],
    'How long changes wait for their batch to fill.',
  ),
  integerSetting(
    'cdc.highWatermarkIntervalMs',
    1000,
    [100, 60_000],
    'Interval at which the leader reports delivery progress to the other nodes.',
  ),
  integerSetting('cdc.transmitTimeoutMs', 5000, [100, 600_000], 'Timeout of one request.'),
  {
    key: 'cdc.transmitRetryPolicy',
    kind: 'choice',
    defaultValue: 'linear',
    choices: ['linear', 'exponential'],
    description:
      'Delay between attempts: `linear` always uses the minimum, `exponential` doubles it each time. Retries are unlimited.',
  },
  integerSetting('cdc.transmitMinBackoffMs', 1000, [10, hourMs], 'Minimum delay between attempts.'),
  integerSetting(
    'cdc.transmitMaxBackoffMs',
    30_000,
    [10, hourMs],
    'Maximum delay between attempts.',
  ),
];

const parseEndpoint = (text: string, insecure: boolean): string => {
  const url = URL.canParse(text) ? new URL(text) : undefined;
  if (url === undefined || url.hash !== '') {
    throw configError(
      'cdc.endpoint must be a URL',
      'For example https://events.example.com/changes.',
    );
  }
  if (url.username !== '' || url.password !== '') {
    throw configError(
      'cdc.endpoint must not contain credentials',
      'Put a token into a file: cdc.bearerFile.',
    );
  }
  if (url.protocol === 'https:') return url.href;
  if (url.protocol === 'http:' && insecure && isLoopback(url.hostname)) return url.href;
  throw configError(
    'cdc.endpoint is not https',
    'Use https://. insecure.cdcEndpoint allows http:// on loopback only.',
  );
};

/** Returns undefined if no endpoint is set. @throws CodedError `config_invalid` */
export const parseWebhookSettings = (
  text: (key: string) => string,
): WebhookSettings | undefined => {
  if (text('cdc.endpoint') === '') return undefined;
  if (text('cdc.enabled') !== 'true') {
    throw configError('cdc.endpoint is set, but cdc.enabled is not', 'Set cdc.enabled to true.');
  }
  const integer = (key: string): number => Number(text(key));
  const tableFilter = text('cdc.tableFilter');
  try {
    new RegExp(tableFilter, 'u');
  } catch {
    throw configError(
      'cdc.tableFilter is not a regular expression',
      'For example ^(orders|customers)$.',
    );
  }
  const [certificate, key] = [text('cdc.tls.certificate'), text('cdc.tls.key')];
  if ((certificate === '') !== (key === '')) {
    throw configError(
      'cdc.tls.certificate and cdc.tls.key must be set together',
      'Set both or none.',
    );
  }
  const retry = {
    policy: text('cdc.transmitRetryPolicy') === 'exponential' ? 'exponential' : 'linear',
    minBackoffMs: integer('cdc.transmitMinBackoffMs'),
    maxBackoffMs: integer('cdc.transmitMaxBackoffMs'),
  } as const;
  if (retry.minBackoffMs > retry.maxBackoffMs) {
    throw configError('cdc.transmitMinBackoffMs is above cdc.transmitMaxBackoffMs', 'Swap them.');
  }
  return {
    endpoint: parseEndpoint(text('cdc.endpoint'), text('insecure.cdcEndpoint') === 'true'),
    serviceId: text('cdc.serviceId'),
    rowIdsOnly: text('cdc.rowIdsOnly') === 'true',
    tableFilter,
    tls: { ca: text('cdc.tls.ca'), certificate, key, serverName: text('cdc.tls.serverName') },
    signatureKeyFile: text('cdc.signatureKeyFile'),
    bearerFile: text('cdc.bearerFile'),
    maxBatchSize: integer('cdc.maxBatchSize'),
    maxBatchDelayMs: integer('cdc.maxBatchDelayMs'),
    transmitTimeoutMs: integer('cdc.transmitTimeoutMs'),
    retry,
    highWatermarkIntervalMs: integer('cdc.highWatermarkIntervalMs'),
  };
};

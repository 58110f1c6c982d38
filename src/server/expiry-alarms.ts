// Raises alarms well before this node's certificates, its CAs, the tokens in use here or the keys
// of an unreachable issuer expire, and while it does not take its certificate files.

import * as Type from 'typebox';
import { fields, flag, type Message, text, texts } from '#base/json/message-shape.ts';
import type { AlarmName } from '#base/telemetry/alarm-table.ts';
import type { Alarms } from '#base/telemetry/alarms.ts';
import { describeRenewalNeeded, expiryStateOf } from '#security/tls/certificate-expiry.ts';

export const expiryPollMs = 5000;

/** Within the range of a Date. */
const dateMs = Type.Number({ minimum: -8.64e15, maximum: 8.64e15 });

export const expiriesSchema = fields({
  certificates: Type.Array(
    fields({ name: text, notBeforeMs: dateMs, notAfterMs: dateMs, isBuiltIn: flag }),
  ),
  /** A message for each token or client certificate that is in use and expires soon. */
  tokens: texts,
  /** A message for each issuer whose keys cannot be fetched. */
  issuers: texts,
  /** Why the server does not take its certificate files. */
  refusal: Type.Optional(text),
});

/** What an API server knows about expiry. */
export type Expiries = Message<typeof expiriesSchema>;

/** The most items that an alarm names. */
const itemsMax = 10;

/**
 * @param reports one from each running API server
 * @param isManual the setting `ca.manual`
 * @param peerRefusal why the node does not take the files of its peer port
 */
export const updateExpiryAlarms = (
  reports: readonly Expiries[],
  alarms: Alarms,
  nowMs: number,
  isManual: boolean,
  peerRefusal?: string,
): void => {
  // The servers are restarting.
  if (reports.length === 0) return;
  const update = (name: AlarmName, items: readonly string[]): void => {
    if (items.length === 0) alarms.clear(name);
    else alarms.raise(name, [...new Set(items)].sort().slice(0, itemsMax).join('; '));
  };
  const certificates = reports
    .flatMap((report) => report.certificates)
    .filter((expiry) => expiryStateOf(expiry, nowMs) !== 'good')
    .map((expiry) => describeRenewalNeeded(expiry, nowMs, isManual));
  update('certificate_expiring', certificates);
  const all = (key: 'tokens' | 'issuers') => reports.flatMap((report) => report[key]);
  update('token_expiring', all('tokens'));
  update('issuer_unreachable', all('issuers'));
  const refusals = [peerRefusal, ...reports.map(({ refusal }) => refusal)];
  update(
    'certificate_refused',
    refusals.filter((refusal) => refusal !== undefined),
  );
};

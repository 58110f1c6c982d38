// Reporting of certificate expiry.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Alarms } from '#base/telemetry/alarms.ts';
import { createLogger } from '#base/telemetry/logger.ts';
import {
  type CertificateExpiry,
  daysLeft,
  expiryStateOf,
  httpsExpiries,
} from '#security/tls/certificate-expiry.ts';
import { updateExpiryAlarms } from '#server/expiry-alarms.ts';
import { jsonOf, openTestApiServer, testCertificate } from '#test/http/test-api-server.ts';

const dayMs = 86_400_000;
const issuedMs = Date.UTC(2026, 0, 1);
const expiryAfter = (days: number, name = 'peer'): CertificateExpiry => ({
  name,
  notBeforeMs: issuedMs,
  notAfterMs: issuedMs + days * dayMs,
  isBuiltIn: true,
});

test('EXP-02 expiry thresholds are relative to the certificate lifetime', () => {
  const year = expiryAfter(360);
  const at = (days: number) => expiryStateOf(year, issuedMs + days * dayMs);
  assert.deepEqual(
    [at(0), at(287), at(289), at(323), at(325), at(360)],
    ['good', 'good', 'warning', 'warning', 'critical', 'expired'],
  );
  assert.equal(expiryStateOf(expiryAfter(1), issuedMs + 0.5 * dayMs), 'good');
  assert.equal(expiryStateOf(expiryAfter(1), issuedMs + 0.95 * dayMs), 'critical');
  assert.equal(daysLeft(year, issuedMs + 347.7 * dayMs), 12.3);
  assert.equal(daysLeft(year, issuedMs + 361 * dayMs), -1);
});

test('EXP-02 the alarm names the certificate, the date and the command, and ends after a renewal', () => {
  const alarms = new Alarms(createLogger('fatal', 'json', { node: 'n1', part: 'node' }), () => 0);
  const alarmAt = (days: number, expiry: CertificateExpiry, isManual = false) => {
    updateExpiryAlarms(
      [{ certificates: [expiry], tokens: [], issuers: [] }],
      alarms,
      issuedMs + days * dayMs,
      isManual,
    );
    return alarms.active.map(({ message }) => message).join();
  };
  assert.equal(alarmAt(280, expiryAfter(360)), '');
  assert.match(
    alarmAt(290, expiryAfter(360)),
    /^certificate peer expires on 2026-12-27.*"stockade renew"/,
  );
  assert.match(alarmAt(290, { ...expiryAfter(360), isBuiltIn: false }), /your PKI/);
  assert.match(alarmAt(290, expiryAfter(360), true), /Z: no node renews it.*CronJob/);
  assert.equal(alarmAt(1700, expiryAfter(1800, 'peer-ca')), '');
  assert.match(
    alarmAt(1720, expiryAfter(1800, 'peer-ca')),
    /peer-ca expires .*"stockade rotate-ca"/,
  );
});

test('EXP-03 /readyz, /status and /metrics report expiry, and an expired node is not ready', async (context) => {
  let nowMs = issuedMs;
  const expiries = [expiryAfter(360), expiryAfter(1800, 'peer-ca')];
  const { send } = await openTestApiServer(context, {
    apiServer: {
      certificateExpiries: () => expiries,
      certificates: { identify: () => ({ kind: 'none' }), wallMs: () => nowMs },
    },
  });
  const user = 'admin';
  const ready = async () => {
    const { status, text } = await send('GET', '/readyz', { user });
    return [status, text.split('\n').filter((line) => line.includes('certificate'))];
  };
  assert.deepEqual(await ready(), [200, []]);
  nowMs = issuedMs + 350 * dayMs;
  assert.deepEqual(await ready(), [200, ['[+]certificate peer expires in 10 days ok']]);
  const status = jsonOf(await send('GET', '/status', { user })) as { certificates: unknown };
  assert.deepEqual(status.certificates, [
    { name: 'peer', not_after: '2026-12-27T00:00:00.000Z', days_left: 10, state: 'critical' },
    { name: 'peer-ca', not_after: '2030-12-06T00:00:00.000Z', days_left: 1450, state: 'good' },
  ]);
  const metrics = (await send('GET', '/metrics', { user })).text;
  assert.match(metrics, /^stockade_certificate_left_seconds\{certificate="peer"\} 864000$/m);
  nowMs = issuedMs + 361 * dayMs;
  assert.deepEqual(await ready(), [
    503,
    ['[+]certificate peer expired on 2026-12-27T00:00:00.000Z'],
  ]);
  const anonymous = await send('GET', '/readyz');
  assert.deepEqual([anonymous.status, anonymous.text], [503, 'not ready']);
});

test('repeated readiness checks parse the certificate files only once', () => {
  const { cert: certificate, key, ca } = testCertificate();
  const material = { certificate, key, clientCa: ca };
  const expiries = httpsExpiries(material);
  assert.deepEqual(
    expiries.map(({ name }) => name),
    ['https', 'client-ca'],
  );
  assert.equal(httpsExpiries(material), expiries);
  assert.equal(httpsExpiries({ ...material, clientCa: undefined }).length, 1);
});

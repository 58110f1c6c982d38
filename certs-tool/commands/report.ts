// Prints the result of a command, as text or as JSON.
import { parseCertificate } from '#certs-tool/pki/parse.ts';
import { keyPinOf } from '#security/tls/certificate.ts';

/** `lines` go to standard output and `advice` to standard error. With --json, only `data` does. */
export interface Report {
  readonly data: unknown;
  readonly lines: readonly string[];
  readonly advice?: readonly string[];
}

export const printReport = (
  { json }: { readonly json?: true },
  { data, lines, advice = [] }: Report,
): void => {
  for (const line of json ? [JSON.stringify(data, undefined, 2)] : lines) {
    process.stdout.write(`${line}\n`);
  }
  for (const line of json ? [] : advice) process.stderr.write(`note: ${line}\n`);
};

/** Formats a time as ISO 8601 in UTC, without milliseconds. */
export const formatDate = (date: Date | string): string =>
  `${new Date(date).toISOString().slice(0, 19)}Z`;

/** Formats a heading and one indented line per field, omitting undefined fields. */
export const formatFields = (
  heading: string,
  rows: Readonly<Record<string, string | undefined>>,
): string[] => [
  heading,
  ...Object.entries(rows).flatMap(([name, value]) =>
    value === undefined ? [] : [`  ${name.padEnd(12)} ${value}`],
  ),
];

/** The report of a new certificate. `paths` names the files that were written. */
export const issuedReport = (
  holder: string,
  paths: Readonly<Record<string, string | undefined>>,
  pem: string,
): Report => {
  const certificate = parseCertificate(pem);
  const serial = certificate.serialNumber.toLowerCase();
  const keyPin = keyPinOf(certificate);
  const notAfter = certificate.validToDate;
  return {
    data: { holder, ...paths, serial, keyPin, notAfter },
    lines: formatFields(holder, {
      ...paths,
      serial,
      'key pin': keyPin,
      'valid until': formatDate(notAfter),
    }),
  };
};

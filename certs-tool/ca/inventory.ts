// The inventory of issued, revoked and denied certificates: append-only JSON Lines files in the
// authority directory (docs/internals/formats.md#authority-directory).

import { join } from 'node:path';
import { CodedError } from '#base/errors.ts';
import { openAppend, openFileOf, systemFiles } from '#base/io/file-system.ts';
import { readPublicText } from '#config/data-directory/node-files.ts';
import type { AuthorityKind } from '#security/tls/certificate.ts';

interface CertificateRecord {
  /** Lowercase hexadecimal. */
  readonly serial: string;
  /** For example `node:n1`. */
  readonly holder: string;
  readonly kind: AuthorityKind;
  readonly generation: number;
}

export interface IssuedRecord extends CertificateRecord {
  readonly hosts: readonly string[];
  /** The node that serves with this HTTPS certificate, if known. */
  readonly node?: string | undefined;
  /** ISO 8601. */
  readonly notAfter: string;
  readonly keyPin: string;
}

export interface RevokedRecord extends CertificateRecord {
  /** ISO 8601. */
  readonly revokedAt: string;
  readonly reason: string;
}

const version = 1;

/** One of these files. Both methods throw CodedError `config_invalid` if a line is corrupt. */
export class RecordFile<Entry extends CertificateRecord> {
  readonly #directory: string;
  readonly #path: string;

  constructor(directory: string, name: string) {
    this.#directory = directory;
    this.#path = join(directory, name);
  }

  /** All records, oldest first. */
  read(): readonly Entry[] {
    return this.#parse(this.#text());
  }

  /** Adds a record durably. A missing final newline is repaired. */
  append(record: Entry): void {
    const text = this.#text();
    // A truncated last line would corrupt the new record too.
    this.#parse(text);
    const separator = text === '' || text.endsWith('\n') ? '' : '\n';
    const line = `${separator}${JSON.stringify({ version, ...record })}\n`;
    using file = openFileOf(openAppend(this.#path).descriptor);
    file.write([Buffer.from(line)], file.status().bytes);
    file.syncData();
    if (text === '') systemFiles.syncDirectory(this.#directory);
  }

  #text(): string {
    if (systemFiles.status(this.#path) === undefined) return '';
    return readPublicText(this.#path, systemFiles, Number.POSITIVE_INFINITY);
  }

  #parse(text: string): Entry[] {
    return text.split('\n').flatMap((line, index) => {
      if (line === '') return [];
      try {
        const { version: lineVersion, ...record } = JSON.parse(line);
        if (lineVersion === version && typeof record.serial === 'string') return [record];
      } catch {
        // Reported below.
      }
      const message = `${this.#path}: line ${index + 1} is not a valid record`;
      throw new CodedError('config_invalid', message, {
        hint: 'restore the file from a backup; if a crash truncated the last line, delete that line',
      });
    });
  }
}

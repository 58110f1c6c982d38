// The files of one load, in the load process: the input as it arrives, and the validated database
// file that is made from it.

import { join } from 'node:path';
import { CodedError } from '#base/errors.ts';
import type { OpenFile } from '#base/io/file-system.ts';
import { dropFile, readChunks, withPeriodicSync } from '#base/io/large-file.ts';
import type { FileEffects } from '#base/io/write-file-atomically.ts';
import { previewOf } from '#base/text/decode.ts';
import { removeBackupFile } from '#db/backup/backup-path.ts';
import { sha256Of } from '#db/backup/compression.ts';
import { copyDatabase } from '#db/snapshot/copy-database.ts';
import { requireDiskSpace } from '#db/snapshot/snapshot-file.ts';
import { openEngine } from '#db/sqlite/connection.ts';
import { formatWriteResult } from '#db/sqlite/results.ts';
import { objectsOf } from '#db/sqlite/schema-objects.ts';
import { type ClusterSettings, recordedSettings } from '#db/storage/cluster-settings.ts';
import { currentDatabaseFiles } from '#db/storage/database-files.ts';
import { ensureEmptyDirectory, uploadsDirectory } from '#db/storage/generations.ts';
import { PositionStore } from '#db/storage/position.ts';
import { busyTimeoutMs } from '#db/storage/write-ahead-log.ts';
import type { PlanOptions, WritePlan } from '#protocol/backend.ts';
import {
  describeObjection,
  type ObjectionKind,
  requireAllowed,
} from '#protocol/load-objections.ts';
import {
  type ConvertedFile,
  convertFile,
  dropInternalTables,
  readObjects,
} from './convert-file.ts';
import { type ClusterSchema, findObjections, foreseeObjections } from './objections.ts';
import { planScript, requireCounters } from './plan-script.ts';
import { planWrite } from './plan-write.ts';
import { readScript, type ScriptStatement } from './read-script.ts';
import { runScript } from './run-script.ts';
import type { RequestLimits, ScriptPlan } from './scan-script.ts';

export interface UploadOptions extends FileEffects {
  readonly dataDirectory: string;
  /** By default, those of base/limits.ts. */
  readonly requestLimits?: RequestLimits | undefined;
}

/** How the input is loaded; see docs/internals/formats.md#loads. */
export type UploadPlan =
  | { readonly kind: 'request'; readonly text: string }
  /** `bytes`: how much data a build has to go through. */
  | ((WritePlan | { readonly kind: 'replace' | 'extend' }) & { readonly bytes: number });

export interface BuiltFile extends Omit<ConvertedFile, 'settings'> {
  /** The `db.foreignKeys` that a backup records, if this cluster has the other value. */
  readonly otherForeignKeys?: boolean;
  /** Describes the objections that were allowed. */
  readonly objections: readonly string[];
  /** The applied index of the database that it extends; 0 if it replaces the database. */
  readonly baseIndex: number;
  /** The element of `results` for SQL text, as JSON; empty for a database file. */
  readonly result: string;
}

/**
 * Free space that a load needs, in multiples of its size: the converted file, its chunks in the log
 * and in the old database, and the new database. The input is removed before those are written.
 */
export const copiesOnDisk = 4;

const chunkBytes = 1024 * 1024;
/** Larger strings would pile up outside the young generation. */
const textChunkBytes = 64 * 1024;
const seedBytes = 16;
const peekBytes = 64;

/** rqlite recognizes a database file by these bytes. */
const databaseMagic = 'SQLite format';
const failedDumpEnd = 'ROLLBACK; -- due to errors';

const badRequest = (message: string, hint: string): CodedError =>
  new CodedError('bad_request', message, { hint, applied: 'no' });

const readSchema = (database: string): ClusterSchema => {
  using engine = openEngine(database, { readonly: true, busyTimeoutMs });
  const foreignKeys = recordedSettings(new PositionStore(engine))?.foreignKeys === true;
  return { objects: objectsOf(engine), foreignKeys };
};

/**
 * Call `write` for all input, then `plan` unless it is known to be a database file, then `build`.
 */
export class Upload {
  readonly #options: UploadOptions;
  readonly #directory: string;
  readonly #inputPath: string;
  readonly #scratchPath: string;
  readonly #outputPath: string;
  readonly #input: OpenFile;
  #bytes = 0;
  #spaceCheckedUpTo = 0;
  #script: (ScriptPlan & Pick<PlanOptions, 'replace' | 'doubleQuotedStrings'>) | undefined;
  #allowed: readonly ObjectionKind[] = [];
  #output: OpenFile | undefined;

  constructor(options: UploadOptions) {
    this.#options = options;
    this.#directory = uploadsDirectory(options.dataDirectory);
    // A node takes one load at a time, so anything here was left by a killed process.
    ensureEmptyDirectory(this.#directory, options.files);
    const prefix = join(this.#directory, Buffer.from(options.random.bytes(12)).toString('hex'));
    this.#inputPath = `${prefix}-input`;
    this.#scratchPath = `${prefix}-scratch`;
    this.#outputPath = `${prefix}-output`;
    this.#input = withPeriodicSync(options.files.create(this.#inputPath));
  }

  /** @throws CodedError `disk_full` */
  write(bytes: Uint8Array): void {
    const end = this.#bytes + bytes.length;
    if (end > this.#spaceCheckedUpTo) {
      this.#spaceCheckedUpTo = end + chunkBytes;
      requireDiskSpace(this.#directory, copiesOnDisk * end - this.#bytes, this.#options.files);
    }
    this.#input.write([bytes], this.#bytes);
    this.#bytes = end;
  }

  /** @throws CodedError `bad_request`, `statement_refused` */
  plan({ replace, plan, allow = [], valuesMax, doubleQuotedStrings }: PlanOptions): UploadPlan {
    this.#allowed = allow;
    const bytes = this.#bytes;
    const start = this.#peek(0);
    const isDatabase = start.indexOf(databaseMagic) === 0;
    if (plan === 'check' && (isDatabase || replace))
      throw badRequest(
        'plan=check is for SQL text that adds to the database',
        'Nothing was changed.',
      );
    if (isDatabase) return { kind: 'replace', bytes };
    if (start.indexOf('age-encryption.org/') === 0) {
      throw badRequest('the file is encrypted', 'Use stockade restore FILE --identity KEYFILE.');
    }
    // The start has the byte order mark, which says how to read the end.
    const ends = Buffer.concat([start, this.#peek(Math.max(0, bytes - peekBytes))]);
    if (previewOf(ends).trimEnd().endsWith(failedDumpEnd)) {
      throw badRequest(
        'sqlite3 encountered an error while it wrote this dump',
        'Dump again, or use .recover.',
      );
    }
    const script = planScript(this.#statements(), this.#options.requestLimits);
    requireCounters(this.#statements());
    this.#script = { ...script, replace, doubleQuotedStrings };
    if (replace) {
      if (script.commits) return { kind: 'replace', bytes };
      throw badRequest(
        'invalid SQLite data',
        'Only a database file, or a dump with BEGIN and COMMIT, can replace the database.',
      );
    }
    const { dataDirectory, files } = this.#options;
    const { database } = currentDatabaseFiles(dataDirectory, files);
    const mayBeWrite = script.fitsEntry && plan !== 'copy';
    // A later step may bring what this one lacks.
    if (plan === 'check' || (mayBeWrite && plan !== 'step'))
      requireAllowed(foreseeObjections(this.#statements(), this.#schema()), allow);
    if (plan === 'check') return { kind: 'request', text: '' };
    if (script.request !== undefined && plan === undefined) {
      // rqlite returns one empty result for blank text, and none for an empty body.
      return { kind: 'request', text: script.request || (bytes > 0 ? ' ' : '') };
    }
    const write = mayBeWrite
      ? planWrite([...this.#statements()], {
          // Only the sender of a step has seen the whole script.
          isDump: script.isDump && plan !== 'step',
          ...this.#schema(),
          valuesMax,
        })
      : undefined;
    return {
      ...(write ?? { kind: 'extend' }),
      bytes: bytes + (files.status(database)?.bytes ?? 0),
    };
  }

  /** @throws CodedError `bad_request`, `statement_refused`, `disk_full`; MachineError */
  async build(timeMs: number): Promise<BuiltFile> {
    const { dataDirectory, files, random } = this.#options;
    const script = this.#script;
    if (script === undefined) {
      const { settings, ...file } = this.#convert(this.#inputPath, false);
      const foreignKeys = settings?.foreignKeys;
      const isOther = foreignKeys !== undefined && foreignKeys !== this.#schema().foreignKeys;
      return {
        ...file,
        ...(isOther && { otherForeignKeys: foreignKeys }),
        baseIndex: 0,
        result: '',
      };
    }
    const path = this.#scratchPath;
    let baseIndex = 0;
    let settings: ClusterSettings | undefined;
    const bytesMax = files.space(this.#directory).freeBytes / copiesOnDisk;
    if (script.replace) files.create(path).close();
    else {
      await copyDatabase(dataDirectory, path, copiesOnDisk, files, {
        beforeCopy: (snapshot) => {
          const store = new PositionStore(snapshot);
          baseIndex = store.read().index;
          settings = recordedSettings(store);
        },
      });
      dropInternalTables(path, true);
    }
    const seed = random.bytes(seedBytes);
    const options = {
      isDump: script.isDump,
      foreignKeys: settings?.foreignKeys === true,
      guardsReplace: settings?.areKeysUnasked === true,
      doubleQuotedStrings: script.doubleQuotedStrings,
      checkConstraints: !script.replace,
      bytesMax,
      timeMs,
      seed,
    };
    const { lastInsertId, rowsAffected } = runScript(path, this.#statements(), options);
    const result = formatWriteResult(0, lastInsertId, rowsAffected, 0);
    const { settings: _, ...file } = this.#convert(path, true);
    return { ...file, baseIndex, result };
  }

  /** Reads from the built file. */
  read(into: Uint8Array, position: number): number {
    return this.#output?.read(into, position) ?? 0;
  }

  /** Frees all disk space. */
  close(): void {
    this.#unlink();
    if (this.#output !== undefined) dropFile(this.#output);
    this.#output = undefined;
  }

  #schema(): ClusterSchema {
    const { dataDirectory, files } = this.#options;
    return readSchema(currentDatabaseFiles(dataDirectory, files).database);
  }

  #convert(path: string, isOwn: boolean): ConvertedFile & Pick<BuiltFile, 'objections'> {
    const { files } = this.#options;
    const converted = convertFile(path, this.#outputPath, files, isOwn);
    const current = this.#schema();
    const objections = findObjections(
      { ...current, objects: readObjects(this.#outputPath) },
      this.#script?.replace === false ? current.objects : [],
      current.objects,
    );
    // Only a backup from a store records settings. It is what a cluster had, and may be all that is
    // left of it.
    if (isOwn || converted.settings === undefined) requireAllowed(objections, this.#allowed);
    this.#output = files.open(this.#outputPath, 'write');
    const source = files.open(path, 'write');
    this.#unlink();
    dropFile(source);
    dropFile(this.#input);
    const { bytes } = this.#output.status();
    return {
      ...converted,
      bytes,
      digest: sha256Of(this.#output, bytes),
      objections: objections.map(describeObjection),
    };
  }

  #unlink(): void {
    for (const path of [this.#inputPath, this.#scratchPath, this.#outputPath]) {
      removeBackupFile(path, this.#options.files);
    }
  }

  #peek(position: number): Buffer {
    const bytes = Buffer.alloc(peekBytes);
    return bytes.subarray(0, this.#input.read(bytes, position));
  }

  #statements(): Iterable<ScriptStatement> {
    return readScript(readChunks(this.#input, this.#bytes, textChunkBytes));
  }
}

// Writes and reads the segments of the archive: committed log entries in the encoding of the Raft
// log, compressed, and encrypted like backups.
//
// A segment either ends with a write, or has only barriers. Its name has the digest of its last
// entry, so the names alone identify the last write of a timeline, which is what proves whose
// history the timeline holds (forks/compare-log.ts). Releases before 1.4 did not keep this rule.
import { createHash } from 'node:crypto';
import { Readable } from 'node:stream';
import { buffer } from 'node:stream/consumers';
import { constants, gunzipSync, gzipSync } from 'node:zlib';
import { decrypt, encrypt } from '#backup/encryption.ts';
import { type BackupStore, readObject, writeObject } from '#backup/store/backup-store.ts';
import { readCatalog } from '#backup/store/catalog.ts';
import { formatSegmentStem, type Segment, type TimelineId } from '#backup/store/object-names.ts';
import { CodedError, describeFailure, messageOf } from '#base/errors.ts';
import { invariant } from '#base/invariant.ts';
import type { Clock } from '#base/io/clock.ts';
import { refuseNewerFormat } from '#base/version.ts';
import { decodeProposal } from '#protocol/proposal.ts';
import { formatOf, formatVersion, noBytes } from '#protocol/protobuf.ts';
import { type Entry, logIndex, term } from '#raft/types.ts';
import { entryDigest } from '#replication/raft-log/entry-digest.ts';
import { decodeBatch, encodeBatch, type LogRecord } from '#replication/raft-log/log-record.ts';

/** Small segments are merged at either limit, or a store would gain an object every second. */
const mergeBytes = 4 * 1024 * 1024;
const mergeCount = 128;
/** A segment of this size is not merged with later ones, which would compress it a second time. */
const partBytesMax = 1024 * 1024;

/** Far above `mergeBytes` plus the largest entry. */
const segmentBytesMax = 64 * 1024 * 1024;

/** Identifies a write. The digest of any other entry depends only on its index and term. */
export const archivedDigest = (entry: Entry): string =>
  entryDigest(withoutRecords(entry)).slice(0, 16);

/** A configuration holds the members and the password hashes. It changes no table. */
const withoutRecords = (entry: Entry): Entry =>
  entry.kind === 'command' ? entry : { ...entry, kind: 'barrier', data: noBytes };

type SegmentFields = Omit<Segment, 'name'>;

/** Whether the digest in a segment's name is that of a write. */
export const endsWithWrite = ({ lastIndex, lastTerm, lastDigest }: SegmentFields): boolean => {
  const position = { index: logIndex(lastIndex), term: term(lastTerm) };
  return lastDigest !== archivedDigest({ ...position, kind: 'barrier', data: noBytes });
};

/** Whether the name rules out a write: the period is empty, or it is one barrier. */
export const hasOnlyBarriers = (segment: SegmentFields): boolean =>
  segment.fromMs > segment.toMs ||
  (segment.firstIndex === segment.lastIndex && !endsWithWrite(segment));

/** The entries that fit into one segment: those up to the last write, or all if none is a write. */
export const firstSegmentOf = (entries: readonly Entry[]): readonly Entry[] => {
  const lastWrite = entries.findLastIndex(({ kind }) => kind === 'command');
  return lastWrite < 0 ? entries : entries.slice(0, lastWrite + 1);
};

const checksumOf = (stem: string, content: Buffer): string =>
  createHash('sha256').update(stem).update(content).digest('hex').slice(0, 32);

/** The size of zlib's window. */
const sampleBytes = 32 * 1024;

/** zlib is slowest on data that it cannot shrink, such as pictures, so a sample is tried first. */
const isIncompressible = (batch: Buffer): boolean => {
  if (batch.length < 4 * sampleBytes) return false;
  const sample = batch.subarray(batch.length >> 1).subarray(0, sampleBytes);
  return gzipSync(sample, { level: constants.Z_BEST_SPEED }).length > 0.95 * sampleBytes;
};

const compress = (batch: Buffer): Buffer =>
  gzipSync(batch, {
    level: isIncompressible(batch) ? constants.Z_NO_COMPRESSION : constants.Z_BEST_SPEED,
    chunkSize: Math.min(Math.max(batch.length, constants.Z_DEFAULT_CHUNK), 256 * 1024),
  });

/** Appends to the archive, for one leader. */
export class SegmentWriter {
  readonly #store: BackupStore;
  readonly #recipients: readonly string[] | undefined;
  readonly #clock: Pick<Clock, 'wallMs'>;
  /** The segments since the last merge, with their encoded entries. */
  #parts: { readonly segment: Segment; readonly batch: Buffer }[] = [];
  /** The names of merged segments that are still in the store. */
  readonly #obsolete = new Set<string>();
  /** Settles when the last call of `sweep` has. */
  #lastSweep: Promise<unknown> = Promise.resolve();

  constructor(
    store: BackupStore,
    recipients: readonly string[] | undefined,
    clock: Pick<Clock, 'wallMs'>,
  ) {
    this.#store = store;
    this.#recipients = recipients;
    this.#clock = clock;
  }

  /**
   * Stores consecutive entries, and returns the segment that has the last of them.
   *
   * @param isBeginning see {@link ArchivedEntry}
   * @throws CodedError `store_failed`, `disk_full`, `config_invalid`
   */
  async append(
    timeline: TimelineId,
    entries: readonly Entry[],
    isBeginning = false,
  ): Promise<Segment> {
    const first = firstSegmentOf(entries);
    const segment = await this.#appendSegment(timeline, first, isBeginning);
    const barriers = entries.slice(first.length);
    return barriers.length === 0 ? segment : this.#appendSegment(timeline, barriers);
  }

  async #appendSegment(
    timeline: TimelineId,
    entries: readonly Entry[],
    isBeginning = false,
  ): Promise<Segment> {
    const own = { ...timeline, ...this.#describe(entries) };
    const records = entries.map(
      (entry): LogRecord => ({ kind: 'entry', entry: withoutRecords(entry) }),
    );
    // As in the log, this record says that the entries do not follow those before it.
    if (isBeginning)
      records.unshift({ kind: 'snapshot', index: logIndex(own.firstIndex - 1), term: term(0) });
    const batch = encodeBatch(records);
    const previous = this.#parts.at(-1)?.segment;
    const follows =
      previous?.timeline === own.timeline && previous.lastIndex + 1 === own.firstIndex;
    if (!follows) this.#parts = [];
    const hasWrites = !hasOnlyBarriers(own);
    // Barriers merge only with barriers, or the merger's name would hide its last write.
    const lastWithWrites = this.#parts.findLastIndex(({ segment }) => !hasOnlyBarriers(segment));
    const parts = hasWrites ? this.#parts : this.#parts.slice(lastWithWrites + 1);
    const bytes = parts.reduce((sum, part) => sum + part.batch.length, batch.length);
    if (batch.length < partBytesMax && bytes < mergeBytes && parts.length < mergeCount) {
      const segment = await this.#put(own, batch);
      this.#parts.push({ segment, batch });
      return segment;
    }
    const all = [...parts.map(({ segment }) => segment), own];
    const merged = await this.#put(
      {
        ...own,
        firstIndex: Math.min(...all.map(({ firstIndex }) => firstIndex)),
        ...(hasWrites && {
          fromMs: Math.min(...all.map(({ fromMs }) => fromMs)),
          toMs: Math.max(...all.map(({ toMs }) => toMs)),
        }),
      },
      // Concatenated protobuf messages are one message.
      parts.length === 0 ? batch : Buffer.concat([...parts.map((part) => part.batch), batch]),
    );
    this.#parts = [];
    for (const { segment } of parts) this.#obsolete.add(segment.name);
    // The next inspection tries again, and reports a failure.
    void this.sweep(async () => undefined);
    return merged;
  }

  /**
   * Deletes the merged segments, then runs `work`. None is deleted while it runs, so a listing
   * cannot miss both the parts and their merger.
   *
   * @param work receives the reason why a deletion failed, or an empty string
   */
  sweep<Value>(work: (removeError: string) => Promise<Value>): Promise<Value> {
    const result = this.#lastSweep.then(() => this.#removeObsolete()).then(work);
    this.#lastSweep = result.catch(() => undefined);
    return result;
  }

  #describe(entries: readonly Entry[]): Omit<Segment, 'name' | keyof TimelineId> {
    const [first, last] = [entries[0], entries.at(-1)];
    invariant(first !== undefined && last !== undefined, 'a segment has entries');
    const times = entries
      .flatMap(({ kind, data }) => (kind === 'command' ? decodeProposal(data).timeMs : []))
      .sort((left, right) => left - right);
    const nowMs = Math.floor(this.#clock.wallMs());
    return {
      firstIndex: first.index,
      lastIndex: last.index,
      lastTerm: last.term,
      lastDigest: archivedDigest(last),
      // Without writes the period is empty: it begins after its end.
      fromMs: times[0] ?? nowMs + 1,
      toMs: times.at(-1) ?? nowMs,
    };
  }

  async #put(fields: SegmentFields, batch: Buffer): Promise<Segment> {
    const recipients = this.#recipients;
    const compressed = compress(batch);
    const content = recipients
      ? await buffer(encrypt(Readable.from([compressed]), recipients))
      : compressed;
    const stem = formatSegmentStem(fields);
    const name = `${stem}${checksumOf(stem, content)}.gz${recipients ? '.age' : ''}`;
    await writeObject(this.#store, name, content);
    return { ...fields, name };
  }

  async #removeObsolete(): Promise<string> {
    try {
      for (const name of [...this.#obsolete]) {
        await this.#store.remove(name);
        this.#obsolete.delete(name);
      }
      return '';
    } catch (error) {
      return describeFailure(error);
    }
  }
}

export interface ArchivedEntry extends Entry {
  /** A leader began its timeline here, so any earlier entries in it may be another writer's. */
  readonly isBeginning?: true;
}

/** A store, and the age private keys for it. */
export interface ArchiveSource {
  readonly store: BackupStore;
  readonly identities: readonly string[];
}

/**
 * Yields the entries after `afterIndex` and up to `lastIndex`, one segment at a time.
 *
 * @param segments those of one run, or some of them
 * @throws CodedError `backup_invalid`, `format_too_new`, `store_failed`, `config_invalid`
 */
export async function* readEntries(
  source: ArchiveSource,
  segments: readonly Segment[],
  afterIndex = 0,
  lastIndex = Number.POSITIVE_INFINITY,
): AsyncGenerator<readonly ArchivedEntry[]> {
  let readIndex = afterIndex;
  for (const segment of segments) {
    if (readIndex >= lastIndex) return;
    if (segment.lastIndex <= readIndex) continue;
    const entries = await readOrMerged(source.store, segment, (one) => readSegment(source, one));
    const fromIndex = Math.max(readIndex + 1, segment.firstIndex);
    yield entries.filter(({ index }) => index >= fromIndex && index <= lastIndex);
    readIndex = entries.at(-1)?.index ?? readIndex;
  }
}

/** Checks a segment's checksum, which needs no key. @throws CodedError as {@link readEntries} */
export const checkSegment = async (store: BackupStore, segment: Segment): Promise<void> => {
  await readOrMerged(store, segment, (one) => download(store, one));
};

/** The leader may have merged a segment since the store was listed. */
const readOrMerged = <Value>(
  store: BackupStore,
  part: Segment,
  read: (segment: Segment) => Promise<Value>,
): Promise<Value> =>
  read(part).catch(async (error: unknown) => {
    const merged = (await readCatalog(store, part.cluster)).segments.find(
      ({ name, timeline, firstIndex, lastIndex }) =>
        name !== part.name &&
        timeline === part.timeline &&
        firstIndex <= part.firstIndex &&
        lastIndex >= part.lastIndex,
    );
    if (merged === undefined) throw error;
    return read(merged);
  });

const damaged = ({ name, firstIndex, lastIndex }: Segment, reason: string): CodedError =>
  new CodedError('backup_invalid', `entries ${firstIndex} to ${lastIndex} ${reason}: ${name}`, {
    hint: `Restore with --before ${firstIndex}, or from a later backup.`,
  });

const download = async (store: BackupStore, segment: Segment): Promise<Buffer> => {
  const content = await readObject(store, segment.name, segmentBytesMax);
  const stem = formatSegmentStem(segment);
  if (segment.name.startsWith(stem + checksumOf(stem, content))) return content;
  throw damaged(segment, 'are in an object that was truncated, altered or renamed');
};

const readSegment = async (
  { store, identities }: ArchiveSource,
  segment: Segment,
): Promise<readonly ArchivedEntry[]> => {
  const { name, firstIndex, lastIndex } = segment;
  const content = await download(store, segment);
  const compressed = name.endsWith('.age')
    ? await buffer(decrypt(Readable.from([content]), identities))
    : content;
  let entries: readonly ArchivedEntry[];
  try {
    const records = decodeBatch(gunzipSync(compressed, { maxOutputLength: segmentBytesMax }));
    entries = records.flatMap((record, at): ArchivedEntry | [] => {
      if (record.kind !== 'entry') return [];
      return records[at - 1]?.kind === 'snapshot'
        ? { ...record.entry, isBeginning: true }
        : record.entry;
    });
  } catch (error) {
    throw damaged(segment, `cannot be decoded (${messageOf(error)})`);
  }
  for (const { index, data } of entries)
    refuseNewerFormat(`entry ${index} of the archive`, formatOf(data), formatVersion);
  const isInOrder = entries.every(({ index }, at) => index === firstIndex + at);
  if (isInOrder && entries.at(-1)?.index === lastIndex) return entries;
  throw damaged(segment, 'are not those that their object holds');
};

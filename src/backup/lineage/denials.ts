// Keeps the deny list in the store, so that a new cluster which trusts the same CAs refuses the
// same certificates (docs/internals/formats.md#backup-stores). Each object has the whole list, so
// it also shows what was lifted.
import { Readable } from 'node:stream';
import { buffer } from 'node:stream/consumers';
import { isDeepStrictEqual } from 'node:util';
import { gunzipSync, gzipSync } from 'node:zlib';
import * as Type from 'typebox';
import { decrypt, encrypt } from '#backup/encryption.ts';
import { type BackupStore, readObject, writeObject } from '#backup/store/backup-store.ts';
import { type Catalog, readCatalog } from '#backup/store/catalog.ts';
import { headsOf, lineageOf } from '#backup/store/lineage.ts';
import { type Marker, markerNameOf } from '#backup/store/markers.ts';
import type { TimelineId } from '#backup/store/object-names.ts';
import { CodedError, messageOf } from '#base/errors.ts';
import { parseMessage } from '#base/json/schema.ts';
import { count } from '#base/json/shapes.ts';
import { deniedMax } from '#protocol/cluster-record-codec.ts';
import { type DeniedRecord, isUserDenial } from '#protocol/member.ts';

type ListMarker = Extract<Marker, { kind: 'denials' }>;

/** The committed deny list, and the commit index. */
export interface DenyList {
  readonly index: number;
  readonly denied: readonly DeniedRecord[];
}

/** Several times the size of a full list. */
const listBytesMax = 4 * 1024 * 1024;
const ageStart = 'age-encryption.org/';

const listSchema = Type.Object({
  /** That of the object, which shows one that was renamed. */
  name: Type.String(),
  denied: Type.Array(
    Type.Object({
      name: Type.String(),
      serial: Type.String(),
      issuer: Type.String(),
      deniedMs: count(),
      keyPin: Type.Optional(Type.String()),
      reason: Type.String(),
    }),
  ),
});

/** A new cluster usually gives its nodes the old names again. */
const outlivesCluster = (denial: DeniedRecord): boolean =>
  denial.name === '' || isUserDenial(denial);

/** Oldest first. */
const listsOf = (markers: readonly Marker[], cluster: string): readonly ListMarker[] =>
  markers
    .filter((marker) => marker.kind === 'denials')
    .filter((marker) => marker.cluster === cluster)
    .sort((left, right) => left.timeline - right.timeline || left.index - right.index);

/** Stores the list for one leader and one version of its store file. */
export class DenialWriter {
  readonly #store: BackupStore;
  readonly #recipients: readonly string[] | undefined;
  /** Each writer stores the list at least once, which repairs it and applies new recipients. */
  #stored: { readonly marker: ListMarker; readonly denied: readonly DeniedRecord[] } | undefined;

  constructor(store: BackupStore, recipients: readonly string[] | undefined) {
    this.#store = store;
    this.#recipients = recipients;
  }

  /**
   * Stores the list if it has changed or is missing, and deletes the earlier ones of its timeline.
   * The late upload of a deposed leader has a lower index, and so does no harm.
   *
   * @param markers from a new listing
   * @throws CodedError `store_failed`, `disk_full`, `config_invalid`
   */
  async update(markers: readonly Marker[], id: TimelineId, list: DenyList): Promise<void> {
    const { cluster, timeline } = id;
    const denied = list.denied.filter(outlivesCluster);
    const listed = listsOf(markers, cluster).filter((marker) => marker.timeline === timeline);
    if (isDeepStrictEqual(this.#stored, { marker: listed.at(-1), denied })) return;
    const marker: ListMarker = { kind: 'denials', cluster, timeline, index: list.index };
    const name = markerNameOf(marker);
    const compressed = gzipSync(JSON.stringify({ name, denied }));
    const content = this.#recipients
      ? await buffer(encrypt(Readable.from([compressed]), this.#recipients))
      : compressed;
    await writeObject(this.#store, name, content);
    this.#stored = { marker, denied };
    // One that cannot be deleted is never read.
    for (const earlier of listed.filter(({ index }) => index < list.index))
      await this.#store.remove(markerNameOf(earlier)).catch(() => undefined);
  }
}

/**
 * The newest list of a cluster or of those that were rebuilt from it. Undefined if there is none.
 *
 * @param cluster a short ID
 * @throws CodedError `store_failed`, `backup_invalid`
 */
export const readDenials = async (
  store: BackupStore,
  cluster: string,
  identities: readonly string[],
): Promise<readonly DeniedRecord[] | undefined> => {
  const markers = newestLists(await readCatalog(store), cluster);
  if (markers.length === 0) return undefined;
  const lists = await Promise.all(markers.map((marker) => readList(store, marker, identities)));
  if (lists.length === 1) return lists[0];
  // The store has forked, and a denial on either side counts, with its later cutoff.
  const all = lists.flat().sort((left, right) => left.deniedMs - right.deniedMs);
  const bySubject = new Map(all.map((one) => [one.name || `${one.serial} ${one.issuer}`, one]));
  return [...bySubject.values()].slice(-deniedMax);
};

/** One for each line of successors. */
const newestLists = (catalog: Catalog, cluster: string): readonly ListMarker[] => {
  const { clusters } = catalog;
  const usableListsOf = (id: string): readonly ListMarker[] => {
    // A later timeline has been discarded.
    const timelineMax = clusters.find((one) => one.id === id)?.end?.timeline ?? Infinity;
    return listsOf(catalog.markers, id).filter(({ timeline }) => timeline <= timelineMax);
  };
  return headsOf(clusters)
    .map(({ id }) => lineageOf(clusters, id))
    .filter((lineage) => lineage.includes(cluster))
    .flatMap((lineage) => lineage.flatMap(usableListsOf).slice(-1));
};

const readList = async (
  store: BackupStore,
  marker: ListMarker,
  identities: readonly string[],
): Promise<readonly DeniedRecord[]> => {
  const name = markerNameOf(marker);
  const content = await readObject(store, name, listBytesMax);
  try {
    const isEncrypted = content.toString('latin1', 0, ageStart.length) === ageStart;
    const compressed = isEncrypted
      ? await buffer(decrypt(Readable.from([content]), identities))
      : content;
    const text = gunzipSync(compressed, { maxOutputLength: listBytesMax }).toString();
    const list = parseMessage(listSchema, text);
    if (list?.name !== name) throw new Error('it has other content');
    return list.denied.filter(outlivesCluster);
  } catch (cause) {
    const message = `the deny list ${name} cannot be read: ${messageOf(cause)}`;
    throw new CodedError('backup_invalid', message, {
      hint: 'If it is encrypted, add the newest key to "identityFile". To go on without it, delete that object, and repeat the denials.',
      cause,
    });
  }
};

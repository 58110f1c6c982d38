// Helpers for snapshot tests.

import assert from 'node:assert/strict';
import { existsSync, readdirSync } from 'node:fs';
import { join } from 'node:path';
import { CodedError } from '#base/errors.ts';
import { type FileSystem, systemFiles } from '#base/io/file-system.ts';
import { type CreatedSnapshot, createSnapshot } from '#db/snapshot/create-snapshot.ts';
import { IncomingSnapshot, type ReceivedSnapshot } from '#db/snapshot/receive-snapshot.ts';
import type { SnapshotOffer } from '#db/snapshot/snapshot-file.ts';
import { addReceivedGeneration } from '#db/storage/generations.ts';
import type { WriterOptions } from '#db/writer/open-writer.ts';
import type { Writer } from '#db/writer/writer.ts';
import { encodeClusterRecord } from '#protocol/cluster-record-codec.ts';
import { encodeConfiguration } from '#protocol/configuration-codec.ts';
import { noClusterRecord } from '#protocol/member.ts';
import { type CleanupScope, execute, type TestStatement, writerIn } from '#test/db/support.ts';

export const cluster = '0123456789abcdef0123456789abcdef';

export const member = {
  name: 'n1',
  storeId: 'a'.repeat(32),
  keyPin: 'b'.repeat(64),
  peerAddress: '127.0.0.1:4002',
  apiUrl: 'https://127.0.0.1:4001',
};

const configuration = encodeConfiguration({
  voters: ['n1', 'n2'],
  votersOutgoing: [],
  learners: [],
  learnersNext: [],
  autoLeave: false,
  context: encodeClusterRecord({ ...noClusterRecord, members: [member] }),
});

/** A writer whose first entry is a configuration; each text is a request of its own. */
export const filledWriter = (
  context: CleanupScope,
  dataDirectory: string,
  requests: readonly TestStatement[] = [],
  options: Partial<WriterOptions> = {},
): Writer => {
  const writer = writerIn(context, dataDirectory, { cluster, ...options });
  const { appliedIndex } = writer.state;
  const entry = { index: appliedIndex + 1, term: 1, render: 0 };
  writer.apply([{ ...entry, kind: 'configuration', data: configuration }]);
  for (const request of requests) {
    const outcome = execute(writer, [request]);
    assert.ok(outcome.kind === 'results', outcome.kind);
    assert.doesNotMatch(Buffer.from(outcome.json).toString(), /"error"/);
  }
  return writer;
};

/** A snapshot of what is committed, closed when the test ends. */
export const snapshotOf = async (
  context: CleanupScope,
  dataDirectory: string,
): Promise<CreatedSnapshot> => {
  const snapshot = await createSnapshot({
    dataDirectory,
    files: systemFiles,
    nowMs: () => performance.now(),
  });
  context.after(() => snapshot.close());
  return snapshot;
};

/** All bytes of a snapshot. */
export const bytesOf = (snapshot: CreatedSnapshot): Buffer => {
  const bytes = Buffer.alloc(snapshot.offer.bytes);
  assert.equal(snapshot.read(bytes, 0), bytes.length);
  return bytes;
};

/** Receives a snapshot in chunks that do not divide it evenly. */
export const receiveSnapshot = async (
  dataDirectory: string,
  offer: SnapshotOffer,
  bytes: Uint8Array,
  files: FileSystem = systemFiles,
): Promise<ReceivedSnapshot> => {
  const incoming = IncomingSnapshot.open({ dataDirectory, offer, cluster, files });
  for (let at = 0; at < bytes.length; at += 10_007) incoming.write(bytes.subarray(at, at + 10_007));
  const received = await incoming.finish();
  addReceivedGeneration(dataDirectory, received.generation, files);
  incoming.clear();
  return received;
};

/** The reason why receiving a snapshot fails. */
export const refusalOf = async (receiving: Promise<unknown>): Promise<string> => {
  try {
    await receiving;
  } catch (error) {
    if (error instanceof CodedError) return `${error.code}: ${error.message}`;
    throw error;
  }
  return 'accepted';
};

/** The files in the directories that snapshots pass through. */
export const listSnapshotFiles = (
  dataDirectory: string,
): Readonly<Record<string, readonly string[]>> => {
  const list = (name: string): readonly string[] => {
    const path = join(dataDirectory, name);
    return existsSync(path) ? readdirSync(path).sort() : [];
  };
  return { snapshots: list('snapshots'), incoming: list('incoming'), db: list('db') };
};

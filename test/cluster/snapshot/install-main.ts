// Receives and installs a snapshot as a node does, and kills itself just before the given disk
// operation.
//
//  node install-main.ts DIRECTORY SNAPSHOT OFFER KILL-BEFORE

import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { systemClock } from '#base/io/clock.ts';
import { systemFiles } from '#base/io/file-system.ts';
import { cryptoRandom } from '#base/io/random.ts';
import { IncomingSnapshot } from '#db/snapshot/receive-snapshot.ts';
import type { SnapshotOffer } from '#db/snapshot/snapshot-file.ts';
import { addReceivedGeneration } from '#db/storage/generations.ts';
import { openWriter } from '#db/writer/open-writer.ts';
import { logIndex, term } from '#raft/types.ts';
import { appendRecords } from '#replication/raft-log/log-client.ts';
import { encodeBatch } from '#replication/raft-log/log-record.ts';
import { LogState } from '#replication/raft-log/log-state.ts';
import { SegmentedLog } from '#replication/raft-log/segmented-log.ts';
import { cluster } from '#test/db/snapshot/support.ts';
import { createCrashingFileSystem } from '#test/support/crashing-file-system.ts';

const [directory = '', snapshotPath = '', offerText = '', killBefore = ''] = process.argv.slice(2);
const offer = JSON.parse(offerText) as SnapshotOffer;

const killing = createCrashingFileSystem(systemFiles, Number(killBefore));
killing.arm();
const { files } = killing;

const effects = { files, random: cryptoRandom, clock: systemClock };

const receiver = IncomingSnapshot.open({ dataDirectory: directory, offer, cluster, files });
receiver.write(readFileSync(snapshotPath));
const { generation } = await receiver.finish();
addReceivedGeneration(directory, generation, files);

const log = new SegmentedLog(
  { directory: join(directory, 'raft'), segmentBytes: 1 << 20, recentBytesMax: 0 },
  effects,
);
const state = LogState.of(log.recovered);
const records = appendRecords(
  {
    snapshot: { index: logIndex(offer.index), term: term(offer.term) },
    truncateFrom: undefined,
    entries: [],
    hardState: { ...state.hardState, commitIndex: logIndex(offer.index) },
  },
  state,
);
log.append(encodeBatch(records));

const writer = openWriter({ dataDirectory: directory, cluster, generation, ...effects });
writer.removeLeftovers(false);
writer.close();
process.stdout.write('installed\n');

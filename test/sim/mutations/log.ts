// Mutations of the durable log's syncing and recovery.
import type { Mutation } from './mutation.ts';

export const logMutations: readonly Mutation[] = [
  {
    name: 'log: a batch is acknowledged without a sync',
    file: 'replication/raft-log/segmented-log.ts',
    find: '    active.file.syncData();\n',
    replace: '',
  },
  {
    name: 'log: recovery does not persist a frame that is only in the page cache',
    file: 'replication/raft-log/segmented-log.ts',
    find: '      file.write([header, frame.payload], frame.position);\n      file.syncData();\n',
    replace: '      invariant(header.length > 0, "there is a header");\n',
  },
  {
    name: 'log: the name of a new segment is not synced',
    file: 'replication/raft-log/segmented-log.ts',
    find: '    files.rename(spare, join(directory, segmentNameOf(number)));\n    files.syncDirectory(directory);\n',
    replace: '    files.rename(spare, join(directory, segmentNameOf(number)));\n',
  },
  {
    name: 'log: the segment header is not synced',
    file: 'replication/raft-log/segmented-log.ts',
    find: '      translateDiskFull(() => file.write([page], 0));\n      file.syncData();\n',
    replace: '      translateDiskFull(() => file.write([page], 0));\n',
  },
  {
    name: 'log: the vote is not in the segment header',
    file: 'replication/raft-log/segmented-log.ts',
    find: '      hardState,\n      previousIndex: terms.lastIndex,\n',
    replace:
      '      hardState: { ...hardState, votedFor: undefined },\n      previousIndex: terms.lastIndex,\n',
  },
  {
    name: 'log: writing continues after a failed sync',
    file: 'replication/raft-log/segmented-log.ts',
    find: "      if (!(error instanceof CodedError && error.code === 'disk_full')) this.#failed = true;\n",
    replace: '',
  },
  {
    name: 'log: several segments are removed with one sync',
    file: 'replication/raft-log/segmented-log.ts',
    find: '      files.syncDirectory(directory);\n      this.#segments.removeOldest();\n',
    replace: '      this.#segments.removeOldest();\n',
  },
  {
    name: 'log: stale frames in a reused file are accepted',
    file: 'replication/raft-log/frame.ts',
    find: '=> crc32(salt);',
    replace: '=> crc32(salt.subarray(0, 0));',
  },
  {
    name: 'log: the payload of a frame is not checked',
    file: 'replication/raft-log/frame.ts',
    find: '  payload.length === header.payloadBytes && crc32(payload, crcSeed) === header.payloadCrc;',
    replace: '  payload.length === header.payloadBytes && crcSeed >= 0;',
  },
  {
    name: 'log: a segment is removed before all of it is compacted',
    file: 'replication/raft-log/segment-list.ts',
    find: 'return oldest.endIndex <= index ? oldest : undefined;',
    replace: 'return oldest.endIndex <= index + 2 ? oldest : undefined;',
  },
  {
    name: 'log: truncated entries are read',
    file: 'replication/raft-log/read-entries.ts',
    find: '    if (entry.term !== this.#state.terms.termOf(entry.index)) return;\n',
    replace: '',
  },
  {
    name: 'log: a hole is mistaken for the end of the log',
    file: 'replication/raft-log/recover-log.ts',
    find: '      if (laterFrameOffset !== undefined) {',
    replace: '      if (laterFrameOffset === -1) {',
  },
  {
    name: 'log: the entries before an installed snapshot stay',
    file: 'replication/raft-log/log-state.ts',
    find: "      case 'snapshot':\n        this.terms.reset(record.index, record.term);\n",
    replace: "      case 'snapshot':\n",
  },
  {
    name: 'log: a committed entry may be truncated',
    file: 'replication/raft-log/log-state.ts',
    find: '    if (from <= this.#hardState.commitIndex) {',
    replace: '    if (from < 0) {',
  },
  {
    name: 'log: a batch is reported when the one before it is durable',
    file: 'replication/raft-log/log-client.ts',
    find: '    for (const { sequence } of batch) this.#events',
    replace: '    for (const { sequence } of [...batch, ...this.#inFlight]) this.#events',
  },
  {
    name: 'log: a read ignores pending appends',
    file: 'replication/raft-log/log-client.ts',
    find: 'const appends = [...this.#inFlight, ...this.#queue].map',
    replace: 'const appends = [...this.#inFlight].map',
  },
];

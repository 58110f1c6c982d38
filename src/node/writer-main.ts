// The main program of the writer process: opens the database, applies what the node sends, exits
// when the pipe closes. It is reachable from a request only through the log.

import { generationsFolder, readCurrent } from '#db/database-files.ts';
import { sqlErrorFrom } from '#db/engine.ts';
import { isMachineError, machineFault } from '#db/machine-errors.ts';
import { openWriter, type WriterOptions } from '#db/open-writer.ts';
import { writeBackRetryMs } from '#db/write-ahead-log.ts';
import type { Writer } from '#db/writer.ts';
import { CodedError } from '#errors.ts';
import { keepCodeCache } from '#io/code-cache.ts';
import { meansNoRoom, systemErrorText } from '#io/file-system.ts';
import { groupCommitEveryMs, resultFrameBytesMax } from '#limits.ts';
import { pipeToParent } from '#process/child.ts';
import { exitNow } from '#process/exit.ts';
import { Seam } from '#process/seam.ts';
import { maintainedSamples } from './maintenance/maintained-samples.ts';
import { systemEffects } from './node-effects.ts';
import { ProcessNumbers } from './numbers/process-numbers.ts';
import { capturedSamples, WriterNumbers } from './numbers/writer-numbers.ts';
import { endWithParent } from './orphan-guard.ts';
import {
  applyEntries,
  captureFailed,
  changesSent,
  commitGroup,
  durableIndexOf,
  engineOfWriter,
  groupCommitted,
  reapFolder,
  rehearsalStarted,
  rehearseCommands,
  removeLeftovers,
  reusableBytesOf,
  startedFrom,
  startWriter,
  stopWriter,
  trialStarted,
  tryTransaction,
  usedBytesOf,
  type WriterFailure,
  type WriterStart,
  writerFailed,
  writerSamples,
} from './seams/writer-seam.ts';
import { writeBackAside } from './write-back-aside.ts';

/** The guard against orphans (a thread) is started so long after the database is open. */
const guardAfterMs = 1000;

let writer: Writer | undefined;

const nowMs = (): number => systemEffects.clock.monotonicMs();
const numbers = new WriterNumbers(nowMs);
const processNumbers = new ProcessNumbers('writer', systemEffects.files, nowMs);

let hasCommitted = false;
const maintain = (): void => {
  hasCommitted = false;
  // Answers first: the checkpoint that may follow is nobody's wait.
  seam.flush();
  guarded(() => {
    if (writer !== undefined) numbers.maintain(writer);
  });
};
// Reads that held it up may end while nothing is written.
setInterval(maintain, writeBackRetryMs).unref();

const commit = (): void => guarded(() => writer?.commit());
setInterval(commit, groupCommitEveryMs).unref();

const onCommitted = (index: number): void => {
  // At once: reads may wait for it, and what follows may take long.
  seam.notify(groupCommitted, index);
  seam.flush();
};

const seam = new Seam(pipeToParent(), {
  frameBytesMax: resultFrameBytesMax,
  // Without a COMMIT the write-ahead log has not grown.
  onBatchEnd: () => (hasCommitted ? maintain() : seam.flush()),
  onClose: () => {
    writer?.close();
    exitNow(0);
  },
});

const brokenDisk = 'look into the kernel log and at the health of the disk';

/** What the operating system says of the files beside SQLite; undefined for all else. */
const diskFailureFrom = (error: unknown): WriterFailure | undefined => {
  if (!(error instanceof Error && 'syscall' in error)) return undefined;
  return {
    code: meansNoRoom(error) ? 'disk_full' : 'storage_failed',
    message: `the disk of the database reported an error: ${systemErrorText(error)}`,
    hint: brokenDisk,
  };
};

const failureFrom = (error: unknown): WriterFailure => {
  const ofEngine = sqlErrorFrom(error);
  if (ofEngine !== undefined && isMachineError(ofEngine.code)) {
    return failureFrom(machineFault('the database cannot be written', ofEngine));
  }
  if (error instanceof CodedError) {
    return { code: error.code, message: error.message, hint: error.details.hint ?? '' };
  }
  const ofDisk = diskFailureFrom(error);
  if (ofDisk !== undefined) return ofDisk;
  const message = error instanceof Error ? (error.stack ?? error.message) : String(error);
  return { code: 'internal', message, hint: '' };
};

let isFailed = false;

/**
 * Runs what may meet an error of this machine: says so and exits, for the node to decide. What came
 * along behind it is not begun: it would only fail for want of what is missing.
 */
const guarded = (work: () => void): void => {
  if (isFailed) return;
  try {
    work();
  } catch (error) {
    isFailed = true;
    seam.notify(writerFailed, failureFrom(error));
    seam.flush();
    setImmediate(() => exitNow(1));
  }
};

let hasGuard = false;
const guardFromNowOn = (): void => {
  if (!hasGuard) endWithParent();
  hasGuard = true;
};

const changesOf = ({ changeBytes }: WriterStart): Pick<WriterOptions, 'changes'> => {
  if (changeBytes === 0) return {};
  const onProblem = (error: unknown): void => {
    seam.notify(captureFailed, { reason: error instanceof Error ? error.message : String(error) });
  };
  return { changes: { keptBytes: changeBytes, onProblem } };
};

seam.serve(startWriter, (start, reply) => {
  keepCodeCache();
  try {
    const opened = openWriter({
      dataFolder: start.folder,
      cluster: start.cluster,
      foreignKeys: start.foreignKeys,
      onCommitted,
      aside: writeBackAside,
      ...changesOf(start),
      ...(start.generation === undefined ? {} : { generation: start.generation }),
      ...systemEffects,
    });
    writer = opened;
    reply(startedFrom(opened, readCurrent(generationsFolder(start.folder), systemEffects.files)));
  } catch (error) {
    const coded = error instanceof CodedError ? error : undefined;
    reply({
      kind: 'failed',
      code: coded?.code ?? 'storage_failed',
      message: error instanceof Error ? error.message : String(error),
      hint: coded?.details.hint ?? '',
      ...diskFailureFrom(error),
    });
  }
  seam.flush();
  // Not while the node starts; or before the first statement that may keep this thread for ever.
  if (writer !== undefined) setTimeout(guardFromNowOn, guardAfterMs).unref();
});

seam.serve(applyEntries, ({ entries, mayGroup }, reply) => {
  guarded(() => {
    // The answer to a frame that came along with this one must not wait behind what may never end.
    seam.flush();
    if (entries.some(({ kind }) => kind === 'command')) guardFromNowOn();
    if (writer === undefined) return;
    const batch = numbers.apply(writer, entries, mayGroup);
    hasCommitted ||= !batch.grouped;
    reply(batch);
  });
});

seam.hear(commitGroup, commit);

seam.hear(changesSent, ({ index }) => {
  guarded(() => writer?.noteHighWater(index));
});

seam.serve(durableIndexOf, (_request, reply) => {
  guarded(() => {
    // It waits for the disk, for which no answer needs to wait.
    seam.flush();
    if (writer !== undefined) reply({ index: writer.durableIndex() });
  });
});

seam.serve(usedBytesOf, (_request, reply) => {
  guarded(() => {
    if (writer !== undefined) reply(writer.usedBytes());
  });
});

seam.serve(reusableBytesOf, (_request, reply) => {
  guarded(() => {
    if (writer !== undefined) reply(writer.reusableBytes());
  });
});

seam.serve(engineOfWriter, (_request, reply) => {
  guarded(() => {
    if (writer !== undefined) reply({ engine: writer.engine() });
  });
});

seam.serve(writerSamples, (_request, reply) => {
  const maintained = writer === undefined ? [] : maintainedSamples(writer.maintained());
  reply([
    ...numbers.samples(),
    ...capturedSamples(writer?.captured),
    ...processNumbers.samples(),
    ...maintained,
  ]);
});

seam.serve(removeLeftovers, ({ temporary }, reply) => {
  guarded(() => writer?.removeLeftovers(temporary));
  reply(undefined);
});

seam.serve(reapFolder, (_request, reply) => {
  guarded(() => {
    if (writer !== undefined) reply(writer.reap());
  });
});

seam.serve(rehearseCommands, (commands, reply) => {
  guarded(() => {
    // What was answered before must not wait behind a write that may never end.
    writer?.commit();
    guardFromNowOn();
    const onBegin = (): void => {
      seam.notify(rehearsalStarted, undefined);
      seam.flush();
    };
    reply(writer?.rehearse(commands, onBegin) ?? '');
  });
});

seam.serve(tryTransaction, (trial, reply) => {
  guarded(() => {
    // As with a rehearsal: what may never end keeps no answer back.
    writer?.commit();
    seam.notify(trialStarted, undefined);
    seam.flush();
    guardFromNowOn();
    if (writer !== undefined) reply(writer.tryTransaction(trial));
  });
});

seam.serve(stopWriter, (_request, reply) => {
  guarded(() => writer?.close());
  writer = undefined;
  reply(undefined);
  seam.flush();
  setImmediate(() => exitNow(0));
});

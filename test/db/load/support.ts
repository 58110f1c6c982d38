// Helpers for load tests: external database files, and the entries that load them.

import { createHash } from 'node:crypto';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import Database from 'better-sqlite3';
import { systemFiles } from '#base/io/file-system.ts';
import { convertFile } from '#db/load/convert-file.ts';
import { planScript } from '#db/load/plan-script.ts';
import { readScript } from '#db/load/read-script.ts';
import { runScript } from '#db/load/run-script.ts';
import type { CommittedEntry, Writer } from '#db/writer/writer.ts';
import { encodeLoadStep, type LoadStep } from '#protocol/load-step.ts';
import { encodeProposal } from '#protocol/proposal.ts';
import {
  type CleanupScope,
  entryTimeMs,
  resultsText,
  seedOf,
  temporaryDirectory,
} from '../support.ts';

/** A database file made by these statements, in a directory that is removed when the test ends. */
export const fileOf = (
  context: CleanupScope,
  setup: string | ((database: Database.Database) => void),
): string => {
  const path = join(temporaryDirectory(context), 'file.sqlite');
  const database = new Database(path);
  database.unsafeMode();
  if (typeof setup === 'string') database.exec(setup);
  else setup(database);
  database.close();
  return path;
};

/** Converts a file as the server does before replication. */
export const convertedBytes = (context: CleanupScope, path: string): Buffer => {
  const outputPath = join(temporaryDirectory(context), 'made.sqlite');
  convertFile(path, outputPath, systemFiles);
  return readFileSync(outputPath);
};

/** Writes bytes to a file of their own. */
export const fileWith = (context: CleanupScope, bytes: Uint8Array): string => {
  const path = join(temporaryDirectory(context), 'bytes.sqlite');
  writeFileSync(path, bytes, { mode: 0o600 });
  return path;
};

/** A load id. */
export const idOf = (number: number): Buffer => Buffer.alloc(16, number);

const requester = { user: 'ada', requestId: 'r' };

/** The steps of a load, in chunks of this size. */
export const stepsOf = (bytes: Uint8Array, id = 1, chunkBytes = 10_000): readonly LoadStep[] => {
  const load = idOf(id);
  const steps: LoadStep[] = [];
  for (let at = 0; at < bytes.length; at += chunkBytes) {
    const data = bytes.subarray(at, at + chunkBytes);
    steps.push({ ...requester, load, kind: 'chunk', bytes: at, data });
  }
  const digest = createHash('sha256').update(bytes).digest();
  return [
    ...steps,
    { ...requester, load, kind: 'database', bytes: bytes.length, digest, baseIndex: 0 },
  ];
};

/** A step as a committed entry. */
export const stepEntry = (index: number, step: LoadStep, clusterTimeMs = 0): CommittedEntry => ({
  index,
  term: 1,
  kind: 'command',
  data: encodeProposal({
    timeMs: entryTimeMs,
    clusterTimeMs,
    seed: seedOf(index),
    command: encodeLoadStep(step),
  }),
  render: 1,
});

/** Applies steps one by one, and returns the last outcome. */
export const applySteps = (
  writer: Writer,
  steps: readonly LoadStep[],
  clusterTimeMs = 0,
): string => {
  let last = '';
  for (const step of steps) {
    const entry = stepEntry(writer.state.appliedIndex + 1, step, clusterTimeMs);
    const [result] = writer.apply([entry]).outcomes;
    last = result === undefined ? 'none' : resultsText(result.outcome);
  }
  return last;
};

/** The path of a new database on which a script has run, read in chunks of this size. */
export const buildFromScript = (
  context: CleanupScope,
  script: string | Buffer,
  chunkBytes = 65_536,
): string => {
  const bytes = Buffer.from(script);
  const chunks = Array.from({ length: Math.ceil(bytes.length / chunkBytes) }, (_, at) =>
    bytes.subarray(at * chunkBytes, (at + 1) * chunkBytes),
  );
  const { isDump } = planScript(readScript(chunks));
  const path = fileWith(context, Buffer.alloc(0));
  const options = {
    isDump,
    foreignKeys: false,
    checkConstraints: true,
    bytesMax: 2 ** 26,
    timeMs: 0,
    seed: seedOf(1),
  };
  runScript(path, readScript(chunks), options);
  return path;
};

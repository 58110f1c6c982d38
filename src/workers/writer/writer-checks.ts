// What the writer may send to the node. The apply feed also compares indexes with the log.

import * as Type from 'typebox';
import { snapshotGeneration } from '#db/storage/generations.ts';
import type { ChildChecks } from '#ipc/child-channel.ts';
import {
  amount,
  bytes,
  errorCode,
  fields,
  flag,
  ignored,
  kinds,
  shapeOf,
  text,
  texts,
} from '#json/message-shape.ts';
import { count, hexDigits } from '#json/shapes.ts';
import { isSql } from '#protocol/entry-data.ts';
import { samplesSchema } from '#telemetry/sample-schema.ts';
import { costsSchema } from '#telemetry/statement-schemas.ts';
import type { ReportedResult } from './reported-result.ts';
import type { WriterEvents, WriterService } from './writer-main.ts';

const chainBytes = 32;
const engineId = Type.String({ pattern: '^[\\x21-\\x7e]{1,128}$' });

const outcome = kinds([
  fields({
    kind: Type.Literal('results'),
    json: bytes,
    error: text,
    microseconds: amount,
    costs: Type.Optional(costsSchema),
  }),
  fields({ kind: Type.Literal('schema-changed'), schemaIndex: count() }),
  fields({ kind: Type.Literal('repeated'), index: count(), json: bytes, error: text, lost: flag }),
  fields({ kind: Type.Literal('key-reused') }),
  fields({ kind: Type.Literal('conflict') }),
]);

const appliedBatch = shapeOf(
  fields({
    appliedIndex: count(),
    appliedTerm: count(),
    schemaIndex: count(),
    outcomeChain: bytes,
    marks: Type.Array(fields({ index: count(), chain: bytes })),
    outcomes: Type.Array(fields({ index: count(), outcome })),
    replaced: flag,
    mismatches: Type.Array(count()),
    blocked: Type.Optional(fields({ index: count(), reason: text })),
    unverifiedIndex: count(),
    otherEngines: Type.Array(engineId),
  }),
);

/** The bounds are those of proposal.proto, so that every node can decode the entry. */
const findings = fields({
  execution: Type.Optional(
    fields({
      digest: bytes,
      cpuMs: count(),
      foreignKeys: flag,
      failures: Type.Array(
        fields({
          statement: count({ maximum: 2 ** 32 - 1 }),
          code: text,
          message: text,
          unprepared: Type.Optional(flag),
        }),
      ),
      stored: Type.Optional(fields({ error: text, results: Type.Optional(text) })),
      rowsDigest: Type.Optional(bytes),
    }),
  ),
});

const executed = { kind: Type.Literal('executed'), findings, outcome: Type.Optional(outcome) };
const stale = { kind: Type.Literal('stale'), schemaIndex: count() };
const refused = { kind: Type.Literal('refused'), code: errorCode, message: text, hint: text };
const wallMs = count();

const stepResult = kinds([
  fields({
    kind: Type.Literal('ran'),
    json: bytes,
    failed: flag,
    rolledBack: flag,
    onlyReads: flag,
    schemaPrefix: texts,
    costs: costsSchema,
  }),
  fields(stale),
  fields(refused),
]);

const openWriter = fields({
  appliedIndex: count(),
  appliedTerm: count(),
  schemaIndex: count(),
  clusterTimeMs: Type.Number(),
  engineId,
  outcomeChain: hexDigits(2 * chainBytes),
  generation: Type.String({ pattern: '^[0-9a-z]{1,40}$' }),
  unverifiedIndex: count(),
  membership: fields({
    voters: texts,
    votersOutgoing: texts,
    learners: texts,
    learnersNext: texts,
    autoLeave: flag,
  }),
  clusterRecord: text,
});

/** SQL is executed before it is proposed, and other commands only when they are applied. */
const fitsCommand = (result: ReportedResult, isExecutedFirst: boolean): boolean =>
  result.kind !== 'executed' ||
  ((result.findings.execution !== undefined) === isExecutedFirst &&
    (result.outcome !== undefined) === isExecutedFirst);

const hasChains = ({ outcomeChain, marks }: ReturnType<WriterService['apply']>): boolean =>
  outcomeChain.length === chainBytes && marks.every(({ chain }) => chain.length === chainBytes);

export const writerChecks: ChildChecks<WriterService, WriterEvents> = {
  replies: {
    open: shapeOf(openWriter),
    apply: appliedBatch,
    execute: shapeOf(
      Type.Array(
        kinds([
          fields({ ...executed, wallMs }),
          fields({ ...stale, wallMs }),
          fields({ ...refused, wallMs }),
        ]),
        { minItems: 1 },
      ),
    ),
    commit: appliedBatch,
    rollback: ignored,
    beginHeld: ignored,
    stepHeld: shapeOf(stepResult),
    finishHeld: shapeOf(kinds([fields(executed), fields(refused)])),
    noteVerified: ignored,
    eraseConfiguration: shapeOf(flag),
    noteHighWater: ignored,
    durableIndex: shapeOf(count()),
    usedBytes: shapeOf(Type.Number()),
    reusableBytes: shapeOf(amount),
    engine: shapeOf(Type.String({ maxLength: 1024 })),
    reap: shapeOf(fields({ generations: count(), checkpoints: count() })),
    removeLeftovers: ignored,
    samples: shapeOf(samplesSchema),
    stop: ignored,
  },
  fits: {
    // Only a snapshot is opened by name, and its name is its position.
    open: ({ generation, appliedIndex, appliedTerm }, start) =>
      start.generation === undefined ||
      (generation === start.generation &&
        generation === snapshotGeneration(appliedIndex, appliedTerm)),
    apply: hasChains,
    commit: hasChains,
    execute: (results, { requests }) =>
      results.every((result, offset) => {
        const request = requests[offset];
        return request !== undefined && fitsCommand(result, isSql(request.command));
      }),
    finishHeld: (result) => fitsCommand(result, true),
  },
  calls: {
    failed: shapeOf(fields({ code: errorCode, message: text, hint: text })),
  },
};

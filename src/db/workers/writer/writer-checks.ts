// What the writer may send to the node. The apply feed also compares indexes with the log.

import * as Type from 'typebox';
import type { ChildChecks } from '#base/ipc/child-channel.ts';
import {
  amount,
  bytes,
  errorCode,
  fields,
  flag,
  ignored,
  kinds,
  orUndefined,
  shapeOf,
  text,
} from '#base/json/message-shape.ts';
import { count, hexDigits } from '#base/json/shapes.ts';
import { samplesSchema } from '#base/telemetry/sample-schema.ts';
import { snapshotGeneration } from '#db/storage/generations.ts';
import {
  batch,
  needsWriter,
  reap,
  refused,
  remnants,
  stale,
  state,
  step,
  tried,
} from '#db/writer/result-schemas.ts';
import type { BatchRequest, StepResult, TransactionStep, TriedStep } from '#db/writer/writer.ts';
import { commandKindOf, executedFirst } from '#protocol/command-kind.ts';
import { outcomeSchema } from '#protocol/outcome-schema.ts';
import type { ReportedResult } from './reported-result.ts';
import type { WriterEvents, WriterService } from './writer-main.ts';

const chainBytes = 32;
const appliedBatch = shapeOf(batch);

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

const executed = {
  kind: Type.Literal('executed'),
  findings,
  outcome: Type.Optional(outcomeSchema),
};
const wallMs = amount;

const openWriter = fields({
  ...state.properties,
  outcomeChain: hexDigits(2 * chainBytes),
  generation: Type.String({ pattern: '^[0-9a-z]{1,40}$' }),
});

/** SQL is executed before it is proposed, and other commands only when they are applied. */
const fitsCommand = (result: ReportedResult, isExecutedFirst: boolean): boolean =>
  result.kind !== 'executed' ||
  ((result.findings.execution !== undefined) === isExecutedFirst &&
    (result.outcome !== undefined) === isExecutedFirst);

const fitsStep = (result: StepResult | TriedStep, { isBulk, rowids }: TransactionStep): boolean =>
  !('json' in result) ||
  ((isBulk === true || result.logged === undefined) &&
    (result.firstRowids?.length ?? 0) === (rowids?.length ?? 0));

const fitsRequest = (result: ReportedResult | TriedStep, request?: BatchRequest): boolean => {
  if (request === undefined) return false;
  if ('step' in request) return result.kind !== 'executed' && fitsStep(result, request.step);
  if (result.kind === 'tried' || result.kind === 'needs-writer') return false;
  return fitsCommand(result, 'commit' in request || executedFirst[commandKindOf(request.command)]);
};

const hasChains = ({ outcomeChain, marks }: ReturnType<WriterService['commit']>): boolean =>
  outcomeChain.length === chainBytes && marks.every(({ chain }) => chain.length === chainBytes);

export const writerChecks: ChildChecks<WriterService, WriterEvents> = {
  replies: {
    open: shapeOf(openWriter),
    apply: appliedBatch,
    execute: shapeOf(
      Type.Array(
        kinds([
          fields({ ...executed, wallMs }),
          fields({ ...tried.properties, wallMs }),
          fields({ ...needsWriter.properties, wallMs }),
          fields({ ...stale.properties, wallMs }),
          fields({ ...refused.properties, wallMs }),
        ]),
        { minItems: 1 },
      ),
    ),
    commit: appliedBatch,
    rollback: ignored,
    beginHeld: ignored,
    stepHeld: shapeOf(step),
    finishHeld: shapeOf(kinds([fields(executed), refused])),
    eraseConfiguration: shapeOf(flag),
    noteHighWater: ignored,
    durableIndex: shapeOf(count()),
    usedBytes: shapeOf(Type.Number()),
    reusableBytes: shapeOf(amount),
    findRemnants: orUndefined(shapeOf(remnants)),
    eraseChanges: shapeOf(text),
    reap: shapeOf(reap),
    removeLeftovers: ignored,
    freeGarbage: ignored,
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
      results.every((result, offset) => fitsRequest(result, requests[offset])),
    stepHeld: fitsStep,
    finishHeld: (result) => fitsCommand(result, true),
  },
  calls: {
    failed: shapeOf(fields({ code: errorCode, message: text, hint: text, isDamaged: flag })),
  },
};

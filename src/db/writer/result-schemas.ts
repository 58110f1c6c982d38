// The results of the writer, as the node checks them. writer.ts derives their types.
import * as Type from 'typebox';
import {
  amount,
  bytes,
  errorCode,
  fields,
  flag,
  kinds,
  maybe,
  text,
  texts,
} from '#base/json/message-shape.ts';
import { count, hexDigits } from '#base/json/shapes.ts';
import { idempotencyRetentionMs } from '#base/limits.ts';
import { membershipSchema } from '#db/snapshot/snapshot-schemas.ts';
import { loadIdBytes } from '#protocol/load-step.ts';
import { costsSchema, outcomeSchema } from '#protocol/outcome-schema.ts';
import { firstRowidsSchema } from '#protocol/reserved-rowids.ts';

const engineId = Type.String({ pattern: '^[\\x21-\\x7e]{1,128}$' });

/** What executes the next entry: a version of SQLite, and its `EngineIdentity`. */
const engine = {
  sqlite: Type.String({ pattern: '^[0-9.]{1,16}$' }),
  engineId,
  fingerprint: Type.String({ pattern: '^[\\x20-\\x7e]{1,256}$' }),
};

export const blocked = fields({
  index: count(),
  /** Completes the sentence "The entry ...", for the operator. */
  reason: text,
});

export const batch = fields({
  appliedIndex: count(),
  appliedTerm: count(),
  schemaIndex: count(),
  /**
   * Digest of the outcomes of all entries up to `appliedIndex`, 32 bytes; equal on all replicas.
   */
  outcomeChain: bytes,
  /** The chain at those entries of the batch where replicas compare it, in order. */
  marks: Type.Array(fields({ index: count(), chain: bytes })),
  /** Outcomes that were asked for and that `execute` has not returned, in order. */
  outcomes: Type.Array(fields({ index: count(), outcome: outcomeSchema })),
  /** The database is another file, or needs another SQLite, so readers must reopen it. */
  replaced: flag,
  /** Present if an entry has switched to another SQLite. */
  switchedTo: maybe(fields(engine)),
  /** Indexes of the entries whose outcomes differ from their leader's, on the same engine. */
  mismatches: Type.Array(count()),
  /** The entry after `appliedIndex`, if it is blocked. This writer then applies nothing more. */
  blocked: maybe(blocked),
  /** The IDs of the engines with other functions or extensions whose writes it has replayed. */
  otherEngines: Type.Array(engineId),
});

export const stale = fields({ kind: Type.Literal('stale'), schemaIndex: count() });
export const refused = fields({
  kind: Type.Literal('refused'),
  code: errorCode,
  message: text,
  hint: text,
});

export const ran = fields({
  kind: Type.Literal('ran'),
  /** The elements of `results`, comma separated; UTF-8. */
  json: bytes,
  /** A statement failed. */
  failed: flag,
  /** SQLite rolled the whole transaction back (`OR ROLLBACK`), and the writer is idle. */
  rolledBack: flag,
  /** The step changed nothing, and is left out of the entry. */
  onlyReads: flag,
  /** The positions of the statements of a bulk step that belong in the entry, unless all do. */
  logged: maybe(Type.Array(count())),
  /** For the authorizer; see schema-prefix.ts. */
  schemaPrefix: texts,
  costs: costsSchema,
  /** Present if the step has asked for rowids. */
  firstRowids: maybe(firstRowidsSchema),
});

export const step = kinds([ran, stale, refused]);

/** A step of a concurrent transaction has run after the earlier ones, and was undone with them. */
export const tried = fields({
  ...ran.properties,
  kind: Type.Literal('tried'),
  /** See `ReplayedStep`. */
  digest: Type.String({ maxLength: 64 }),
  /** The CPU time of all steps together, which is what the next replay will cost. */
  cpuMs: amount,
});

/** The step changes the schema or the connection, so its transaction has to hold the writer. */
export const needsWriter = fields({ kind: Type.Literal('needs-writer') });

export const state = fields({
  appliedIndex: count(),
  appliedTerm: count(),
  schemaIndex: count(),
  /** That of the last command. */
  clusterTimeMs: Type.Number(),
  ...engine,
  /** The outcome chain after `appliedIndex`, see `batch`. */
  outcomeChain: bytes,
  /** This and the next are empty in data format 3, where the node keeps them. */
  membership: membershipSchema,
  /** The encoded cluster record of the last configuration entry, base64; empty before the first. */
  clusterRecord: text,
});

export const reap = fields({
  /** Generations that were removed. */
  generations: count(),
  /** 1 if frames of the WAL were checkpointed. */
  checkpoints: count(),
});

/** Where the database can hold deleted values that VACUUM would copy. */
export const remnants = fields({
  fullTextIndexes: texts,
  /** Those that store their text, or index an ordinary table. */
  indexesToCompare: Type.Array(
    fields({
      name: text,
      isFts5: flag,
      /** It may keep deleted terms even if it is optimized. */
      needsRebuild: flag,
    }),
  ),
  /**
   * Full-text indexes that are contentless or index a view, and cannot be compared with a table.
   * One that may keep deleted terms is in `otherVirtualTables` instead.
   */
  indexesWithoutTable: texts,
  /** Virtual tables with storage of their own, and no command that cleans it. */
  otherVirtualTables: texts,
  /** Tables with a foreign key. */
  childTables: texts,
  /** `sqlite_stat4` has samples of indexed values. */
  hasSamples: flag,
  /** A load whose chunks are stored. */
  load: maybe(fields({ id: hexDigits(2 * loadIdBytes), isRunning: flag })),
  /** Idempotency keys. */
  keys: fields({
    /** Those that an application chose and a retry may need, and when the last expires. */
    retained: count(),
    retainedForMs: count({ maximum: idempotencyRetentionMs }),
    /** This many further requests with a key would evict all expired ones. */
    requestsToEvict: count(),
  }),
});

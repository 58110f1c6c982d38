// For each message: a value generator, our codec and the generated codec.

import { create } from '@bufbuild/protobuf';
import { decodeClusterRecord, encodeClusterRecord } from '#protocol/cluster-record-codec.ts';
import type { Command } from '#protocol/command.ts';
import { decodeCommand, encodeCommand } from '#protocol/command-codec.ts';
import {
  type ConfigurationRecord,
  decodeConfiguration,
  encodeConfiguration,
} from '#protocol/configuration-codec.ts';
import {
  decodeForwardReply,
  decodeForwardRequest,
  encodeForwardReply,
  encodeForwardRequest,
  type ForwardReply,
  type ForwardRequest,
} from '#protocol/forward.ts';
import {
  CommandSchema,
  IdempotencySchema,
  InteractiveSchema,
} from '#protocol/generated/command_pb.js';
import {
  ClusterRecordSchema,
  ConfigurationSchema,
  DeniedSchema,
  GrantSchema,
  MemberSchema,
  TombstoneSchema,
} from '#protocol/generated/configuration_pb.js';
import { ForwardReplySchema, ForwardRequestSchema } from '#protocol/generated/forward_pb.js';
import { OutcomeSchema } from '#protocol/generated/outcome_pb.js';
import { ProposalSchema } from '#protocol/generated/proposal_pb.js';
import type { ClusterRecord, MemberRecord } from '#protocol/member.ts';
import { decodeOutcome, encodeOutcome, type Outcome } from '#protocol/outcome.ts';
import { decodeProposal, encodeProposal, type Proposal } from '#protocol/proposal.ts';
import { fc } from '#test/seeded-fast-check.ts';
import {
  blob,
  type CodecPair,
  fieldsOf,
  index,
  pairOf,
  record,
  statementFrom,
  statementMessage,
  table,
  text,
} from './codec-pair.ts';

const key = fc
  .array(fc.integer({ min: 0x21, max: 0x7e }), { minLength: 1, maxLength: 128 })
  .map((codes) => String.fromCharCode(...codes));

const idempotency = record({
  key,
  digest: fc.uint8Array({ minLength: 32, maxLength: 32 }).map((bytes) => Buffer.from(bytes)),
  render: fc.nat(255),
});

const idempotencyFrom = (from: {
  readonly key: string;
  readonly digest: Uint8Array;
  readonly render: number;
}): unknown => ({ key: from.key, digest: Buffer.from(from.digest), render: from.render });

const interactive = record({
  id: fc
    .tuple(fc.nat(), fc.uint8Array({ minLength: 16, maxLength: 16 }))
    .map(([time, random]) => `${time.toString(36)}-${Buffer.from(random).toString('hex')}`),
  timeMs: index,
  seed: fc.uint8Array({ minLength: 16, maxLength: 16 }).map((bytes) => Buffer.from(bytes)),
});

const commandPair = pairOf({
  schema: CommandSchema,
  values: fc
    .tuple(
      table,
      fc.tuple(
        fc.boolean(),
        index,
        fc.boolean(),
        text,
        text,
        fc.option(fc.boolean()),
        fc.option(fc.array(blob)),
      ),
      fc.option(idempotency),
      fc.option(interactive),
    )
    .map(
      ([
        statements,
        [transaction, schemaIndex, changesSchema, user, requestId, foreignKeys, steps],
        stored,
        held,
      ]): Command => ({
        ...statements,
        transaction,
        schemaIndex,
        changesSchema,
        user,
        requestId,
        ...(foreignKeys === null ? {} : { foreignKeys }),
        ...(stored === null ? {} : { idempotency: stored }),
        ...(held === null ? {} : { interactive: steps === null ? held : { ...held, steps } }),
      }),
    ),
  encode: encodeCommand,
  decode: decodeCommand,
  toMessage: ({ idempotency: stored, interactive: held, ...command }) =>
    create(CommandSchema, {
      ...command,
      ...(stored === undefined ? {} : { idempotency: create(IdempotencySchema, stored) }),
      ...(held === undefined
        ? {}
        : {
            interactive: create(InteractiveSchema, {
              ...held,
              commits: held.steps !== undefined,
              steps: [...(held.steps ?? [])],
              timeMs: BigInt(held.timeMs),
            }),
          }),
      format: 1,
      schemaIndex: BigInt(command.schemaIndex),
      texts: [...command.texts],
      statements: command.statements.map(statementMessage),
    }),
  fromMessage: ({
    texts,
    statements,
    transaction,
    schemaIndex,
    changesSchema,
    user,
    requestId,
    idempotency: stored,
    interactive: held,
    foreignKeys,
  }) => ({
    ...(foreignKeys === undefined ? {} : { foreignKeys }),
    texts,
    statements: statements.map(statementFrom),
    transaction,
    schemaIndex: Number(schemaIndex),
    changesSchema,
    user,
    requestId,
    ...(stored === undefined ? {} : { idempotency: idempotencyFrom(stored) }),
    ...(held === undefined
      ? {}
      : {
          interactive: {
            id: held.id,
            ...(held.commits ? { steps: held.steps.map((step) => Buffer.from(step)) } : {}),
            timeMs: Number(held.timeMs),
            seed: Buffer.from(held.seed),
          },
        }),
  }),
});

const executions = record({
  digest: blob,
  cpuMs: index,
  foreignKeys: fc.boolean(),
  failures: fc.array(record({ statement: fc.nat(), code: text, message: text })),
  stored: fc.option(record({ error: text, results: fc.option(text, { nil: undefined }) }), {
    nil: undefined,
  }),
});

const proposalPair = pairOf({
  schema: ProposalSchema,
  values: record({
    timeMs: index,
    seed: fc.uint8Array({ minLength: 16, maxLength: 16 }).map((bytes) => Buffer.from(bytes)),
    command: blob,
    execution: fc.option(executions),
  }).map(
    ({ execution, ...rest }): Proposal => (execution === null ? rest : { ...rest, execution }),
  ),
  encode: encodeProposal,
  decode: decodeProposal,
  toMessage: ({ execution, ...proposal }: Proposal) =>
    create(ProposalSchema, {
      ...proposal,
      format: 1,
      timeMs: BigInt(proposal.timeMs),
      execution: execution && {
        ...execution,
        cpuMs: BigInt(execution.cpuMs),
        failures: [...execution.failures],
      },
    }),
  fromMessage: ({ timeMs, seed, command, execution }) => ({
    timeMs: Number(timeMs),
    seed: Buffer.from(seed),
    command: Buffer.from(command),
    ...(execution && {
      execution: {
        digest: Buffer.from(execution.digest),
        cpuMs: Number(execution.cpuMs),
        foreignKeys: execution.foreignKeys,
        failures: execution.failures.map(({ statement, code, message }) => ({
          statement,
          code,
          message,
        })),
        stored: execution.stored && {
          error: execution.stored.error,
          results: execution.stored.results,
        },
      },
    }),
  }),
});

const outcomeFields = (outcome: Outcome): object => {
  switch (outcome.kind) {
    case 'results':
      return { ...outcome, kind: 1, microseconds: BigInt(outcome.microseconds) };
    case 'schema-changed':
      return { kind: 2, schemaIndex: BigInt(outcome.schemaIndex) };
    case 'repeated':
      return { ...outcome, kind: 3, index: BigInt(outcome.index) };
    case 'key-reused':
      return { kind: 4 };
    case 'conflict':
      return { kind: 5 };
  }
};

const outcomePair = pairOf({
  schema: OutcomeSchema,
  values: fc.oneof(
    record({
      kind: fc.constant('results' as const),
      json: blob,
      error: text,
      microseconds: index,
    }),
    record({ kind: fc.constant('schema-changed' as const), schemaIndex: index }),
    record({
      kind: fc.constant('repeated' as const),
      index,
      json: blob,
      error: text,
      lost: fc.boolean(),
    }),
    record({ kind: fc.constant('key-reused' as const) }),
    record({ kind: fc.constant('conflict' as const) }),
  ),
  encode: encodeOutcome,
  decode: decodeOutcome,
  toMessage: (outcome: Outcome) => create(OutcomeSchema, outcomeFields(outcome)),
  fromMessage: ({ kind, json, error, microseconds, schemaIndex, index: entry, lost }) => {
    if (kind === 1) {
      const spent = Number(microseconds);
      return { kind: 'results', json: Buffer.from(json), error, microseconds: spent };
    }
    if (kind === 2) return { kind: 'schema-changed', schemaIndex: Number(schemaIndex) };
    if (kind === 4) return { kind: 'key-reused' };
    if (kind === 5) return { kind: 'conflict' };
    return { kind: 'repeated', index: Number(entry), json: Buffer.from(json), error, lost };
  },
});

const kinds = [
  'execute',
  'query',
  'request',
  'load',
  'load-step',
  'transaction-open',
  'transaction-run',
  'transaction-commit',
  'transaction-rollback',
  'describe',
  'stream-save',
  'stream-resume',
] as const;
const levels = ['none', 'weak', 'linearizable', 'strong'] as const;

const requestPair = pairOf({
  schema: ForwardRequestSchema,
  values: fc
    .tuple(
      table,
      record({
        kind: fc.constantFrom(...kinds),
        level: fc.constantFrom(...levels),
        render: fc.nat(255),
        transaction: fc.boolean(),
        timeoutMs: fc.nat(2 ** 32 - 1),
        linearizableTimeoutMs: fc.nat(2 ** 32 - 1),
        dbTimeoutMs: fc.nat(2 ** 32 - 1),
        idempotencyKey: fc.oneof(fc.constant(''), key),
        user: text,
        requestId: text,
        clientAddress: text,
        transactionId: fc.oneof(
          fc.constant(''),
          interactive.map(({ id }) => id),
        ),
      }),
    )
    .map(([statements, rest]): ForwardRequest => ({ ...rest, ...statements })),
  encode: encodeForwardRequest,
  decode: decodeForwardRequest,
  toMessage: (request) =>
    create(ForwardRequestSchema, {
      ...request,
      format: 1,
      kind: kinds.indexOf(request.kind) + 1,
      level: levels.indexOf(request.level) + 1,
      texts: [...request.texts],
      statements: request.statements.map(statementMessage),
    }),
  fromMessage: (message) => ({
    ...fieldsOf(message),
    kind: kinds[message.kind - 1],
    level: levels[message.level - 1],
    statements: message.statements.map(statementFrom),
  }),
});

const replyPair = pairOf({
  schema: ForwardReplySchema,
  values: record({
    status: fc.integer({ min: 100, max: 599 }),
    json: blob,
    error: text,
    raftIndex: index,
    servedBy: text,
    microseconds: index,
    warning: fc.stringMatching(/^[ -~]{0,40}$/),
  }),
  encode: encodeForwardReply,
  decode: decodeForwardReply,
  toMessage: (reply: ForwardReply) =>
    create(ForwardReplySchema, {
      ...reply,
      raftIndex: BigInt(reply.raftIndex),
      microseconds: BigInt(reply.microseconds),
    }),
  fromMessage: ({ status, json, error, raftIndex, servedBy, microseconds, warning }) => ({
    status,
    json: Buffer.from(json),
    error,
    raftIndex: Number(raftIndex),
    servedBy,
    microseconds: Number(microseconds),
    warning,
  }),
});

const name = text.filter((candidate) => candidate !== '');
const names = fc.array(name, { maxLength: 5 });

const configurationPair = pairOf({
  schema: ConfigurationSchema,
  values: record({
    voters: names,
    votersOutgoing: names,
    learners: names,
    learnersNext: names,
    autoLeave: fc.boolean(),
    context: blob,
  }),
  encode: encodeConfiguration,
  decode: decodeConfiguration,
  toMessage: (record: ConfigurationRecord) =>
    create(ConfigurationSchema, {
      format: 1,
      voters: [...record.voters],
      votersOutgoing: [...record.votersOutgoing],
      learners: [...record.learners],
      learnersNext: [...record.learnersNext],
      autoLeave: record.autoLeave,
      context: record.context,
    }),
  fromMessage: (message) => ({ ...fieldsOf(message), context: Buffer.from(message.context) }),
});

const instant = fc.maxSafeNat();

const member: fc.Arbitrary<MemberRecord> = fc
  .tuple(
    record({ name, storeId: text, keyPin: text, peerAddress: text, apiUrl: text }),
    fc.boolean(),
  )
  .map(([fields, readReplica]) => (readReplica ? { ...fields, readReplica } : fields));

/** Empty settings decode as absent. */
const settingsOf = (settings: Uint8Array | undefined): { settings?: Buffer } =>
  settings === undefined || settings.length === 0 ? {} : { settings: Buffer.from(settings) };

const clusterRecordPair = pairOf({
  schema: ClusterRecordSchema,
  values: record<Required<ClusterRecord>>({
    members: fc.array(member, { maxLength: 4 }),
    settings: blob,
    users: text,
    grants: fc.array(
      record({
        name,
        publicKey: text,
        expiresMs: instant,
        readReplica: fc.boolean(),
        usedMs: instant,
        usedFrom: text,
      }),
      { maxLength: 4 },
    ),
    tombstones: fc.array(record({ name, storeId: text, keyPin: text }), { maxLength: 4 }),
    denied: fc.array(
      fc
        .tuple(record({ issuer: text, deniedMs: instant, reason: text }), name, fc.nat(2))
        .map(([rest, who, kind]) => ({
          ...rest,
          ...(kind === 2 ? { keyPin: who } : {}),
          name: kind === 0 ? who : '',
          serial: kind === 0 ? '' : who,
        })),
      { maxLength: 4 },
    ),
  }).map(
    ({ settings, users, ...rest }): ClusterRecord => ({
      ...rest,
      ...settingsOf(settings),
      ...(users ? { users } : {}),
    }),
  ),
  encode: encodeClusterRecord,
  decode: decodeClusterRecord,
  toMessage: ({ members, settings, grants, tombstones, denied, users }) =>
    create(ClusterRecordSchema, {
      format: 1,
      ...settingsOf(settings),
      ...(users ? { users } : {}),
      members: members.map((fields) => create(MemberSchema, fields)),
      grants: grants.map((fields) =>
        create(GrantSchema, {
          ...fields,
          expiresMs: BigInt(fields.expiresMs),
          usedMs: BigInt(fields.usedMs),
        }),
      ),
      tombstones: tombstones.map((fields) => create(TombstoneSchema, fields)),
      denied: denied.map((fields) =>
        create(DeniedSchema, { ...fields, deniedMs: BigInt(fields.deniedMs) }),
      ),
    }),
  fromMessage: ({ members, settings, grants, tombstones, denied, users }) => ({
    ...settingsOf(settings),
    ...(users ? { users } : {}),
    members: members.map(({ readReplica, ...fields }) => ({
      ...fieldsOf(fields),
      ...(readReplica ? { readReplica } : {}),
    })),
    grants: grants.map((fields) => ({
      ...fieldsOf(fields),
      expiresMs: Number(fields.expiresMs),
      usedMs: Number(fields.usedMs),
    })),
    tombstones: tombstones.map(fieldsOf),
    denied: denied.map(({ keyPin, ...fields }) => ({
      ...fieldsOf(fields),
      ...(keyPin === '' ? {} : { keyPin }),
      deniedMs: Number(fields.deniedMs),
    })),
  }),
});

/** Every codec of src/protocol. */
export const codecPairs: readonly CodecPair[] = [
  commandPair,
  proposalPair,
  outcomePair,
  requestPair,
  replyPair,
  configurationPair,
  clusterRecordPair,
];

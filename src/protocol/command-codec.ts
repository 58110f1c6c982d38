// Encodes and decodes a Command (command.proto).

import { atOnce, type Sliced } from '#base/sliced.ts';
import {
  type Command,
  type Idempotency,
  type Interactive,
  isIdempotencyKey,
  isTransactionId,
} from './command.ts';
import { CommandSchema, type Interactive as InteractiveMessage } from './generated/command_pb.js';
import {
  checkFormat,
  decodeProtoFields,
  encodeProto,
  encodeProtoSliced,
  formatVersion,
  type Mutable,
  malformedMessage,
  splitField,
} from './protobuf.ts';
import {
  isLong,
  statementLimits,
  statementsMessage,
  statementTableFrom,
  wellFormed,
} from './statement-codec.ts';

const digestBytes = 32;
const renderMax = 255;
const seedBytes = 16;

const limits = { ...statementLimits, steps: Number.POSITIVE_INFINITY };

/**
 * Encodes a command.
 * @throws CodedError `bad_request`, as `statementsMessage`
 */
export const encodeCommand = (command: Command): Buffer => atOnce(encodeCommandSliced(command));

/** The same as {@link encodeCommand}, for an API server. */
export function* encodeCommandSliced(command: Command): Sliced<Buffer> {
  const { idempotency, interactive } = command;
  const statements = yield* statementsMessage(command);
  const fields = {
    format: formatVersion,
    statements,
    transaction: command.transaction,
    schemaIndex: command.schemaIndex,
    changesSchema: command.changesSchema,
    user: wellFormed(command.user),
    requestId: command.requestId,
    idempotency: idempotency && checkedIdempotency(idempotency),
    interactive: interactive && interactiveFields(interactive),
    foreignKeys: command.foreignKeys,
    endsWithFailedTransaction: command.endsWithFailedTransaction,
    credentialId: command.credentialId,
    clientAddress: command.clientAddress,
  };
  return isLong(statements)
    ? yield* encodeProtoSliced(CommandSchema, fields)
    : encodeProto(CommandSchema, fields);
}

/** The number of `Command.statements`. */
const statementsField = 8;

/**
 * Decodes a command except for its statements, which may take seconds, and stay encoded.
 * @throws CodedError `bad_request` for malformed input
 */
export const decodeCommandHeader = (
  input: Uint8Array,
): Omit<Command, 'texts' | 'statements'> & { readonly encodedStatements: Uint8Array } => {
  const { value, rest } = splitField(input, statementsField);
  return { ...decodeCommand(rest), encodedStatements: value };
};

/**
 * Decodes a command, skipping unknown fields. Blobs are views into `input`, which must not change
 * while they are in use.
 * @throws CodedError `bad_request` for malformed input
 */
export const decodeCommand = (input: Uint8Array): Command => {
  const message = decodeProtoFields(CommandSchema, input, limits);
  checkFormat('command', message.format);
  const { idempotency, interactive, foreignKeys, credentialId, clientAddress } = message;
  const { texts, statements } = statementTableFrom(message.statements);
  const command: Mutable<Command> = {
    texts,
    statements,
    transaction: message.transaction,
    schemaIndex: message.schemaIndex,
    changesSchema: message.changesSchema,
    user: message.user,
    requestId: message.requestId,
  };
  if (idempotency) command.idempotency = checkedIdempotency(idempotency);
  if (interactive) command.interactive = interactiveFrom(interactive);
  if (foreignKeys !== undefined) command.foreignKeys = foreignKeys;
  if (message.endsWithFailedTransaction === true) command.endsWithFailedTransaction = true;
  if (credentialId !== undefined) command.credentialId = credentialId;
  if (clientAddress !== undefined) command.clientAddress = clientAddress;
  return command;
};

const checkedIdempotency = ({ key, digest, render, since }: Idempotency): Idempotency => {
  if (!isIdempotencyKey(key)) throw malformedMessage('an invalid idempotency key');
  if (digest.length !== digestBytes) throw malformedMessage(`a digest of ${digest.length} bytes`);
  if (render > renderMax) throw malformedMessage(`render ${render}`);
  return since === undefined ? { key, digest, render } : { key, digest, render, since };
};

const checkInteractive = (id: string, seed: Uint8Array): void => {
  if (!isTransactionId(id)) throw malformedMessage('an invalid transaction ID');
  if (seed.length !== seedBytes) throw malformedMessage(`a seed of ${seed.length} bytes`);
};

const interactiveFields = ({ id, seed, timeMs, steps }: Interactive) => {
  checkInteractive(id, seed);
  const commits = steps !== undefined;
  return { id, seed, timeMs, commits, steps };
};

const interactiveFrom = ({ id, seed, timeMs, commits, steps }: InteractiveMessage): Interactive => {
  checkInteractive(id, seed);
  return { id, seed, timeMs, ...(commits && { steps }) };
};

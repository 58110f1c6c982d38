// Encodes and decodes a Command (command.proto). The codec is hand-written for speed, and tested
// against the generated one.
import { commandStatementsMax } from '#limits.ts';
import {
  type Command,
  type Idempotency,
  type Interactive,
  isIdempotencyKey,
  isTransactionId,
  type Statement,
} from './command.ts';
import { checkStatementTable, readStatement, writeStatement } from './statement-codec.ts';
import {
  checkFormat,
  formatVersion,
  malformedMessage,
  pushBounded,
  tagOf,
  WireReader,
  WireWriter,
  wireType,
} from './wire.ts';

const { varint, bytes } = wireType;
const writer = new WireWriter();

/**
 * Encodes a command.
 * @throws CodedError `bad_request` for an exceeded limit, a text index out of range, an integer
 *   wider than 64 bits, or a lone surrogate (replacing it with U+FFFD would alter the data)
 */
export const encodeCommand = (command: Command): Buffer => {
  checkStatementTable(command);
  const { idempotency, interactive, foreignKeys } = command;
  if (idempotency !== undefined) checkIdempotency(idempotency);
  if (interactive !== undefined) checkInteractive(interactive);
  writer.start();
  writer.varintField(1, formatVersion);
  if (command.transaction) writer.varintField(2, 1);
  if (command.changesSchema) writer.varintField(3, 1);
  if (command.schemaIndex !== 0) writer.varintField(4, command.schemaIndex);
  if (command.user !== '') writer.stringField(5, command.user);
  if (command.requestId !== '') writer.stringField(6, command.requestId);
  for (const text of command.texts) writer.stringField(7, text);
  for (const statement of command.statements) writeStatement(writer, 8, statement);
  if (idempotency !== undefined) writeIdempotency(writer, 9, idempotency);
  if (interactive !== undefined) writeInteractive(writer, 10, interactive);
  if (foreignKeys !== undefined) writer.varintField(11, Number(foreignKeys));
  return writer.finish();
};

/**
 * Decodes a command, skipping unknown fields. Blobs are views into `input`, which must not change
 * while they are in use.
 * @throws CodedError `bad_request` for malformed input
 */
export const decodeCommand = (input: Uint8Array): Command => {
  const reader = new WireReader(input);
  const texts: string[] = [];
  const statements: Statement[] = [];
  let format = 0;
  let transaction = false;
  let changesSchema = false;
  let foreignKeys: boolean | undefined;
  let schemaIndex = 0;
  let user = '';
  let requestId = '';
  let idempotency: Idempotency | undefined;
  let interactive: Interactive | undefined;
  while (!reader.done) {
    const tag = reader.tag();
    switch (tag) {
      case tagOf(8, bytes):
        pushBounded(statements, readStatement(reader), commandStatementsMax, 'statements');
        break;
      case tagOf(7, bytes):
        pushBounded(texts, reader.string(), commandStatementsMax, 'texts');
        break;
      case tagOf(1, varint):
        format = reader.varint();
        break;
      case tagOf(2, varint):
        transaction = reader.varint() !== 0;
        break;
      case tagOf(3, varint):
        changesSchema = reader.varint() !== 0;
        break;
      case tagOf(4, varint):
        schemaIndex = reader.varint();
        break;
      case tagOf(5, bytes):
        user = reader.string();
        break;
      case tagOf(6, bytes):
        requestId = reader.string();
        break;
      case tagOf(9, bytes):
        idempotency = readIdempotency(reader, idempotency);
        break;
      case tagOf(10, bytes):
        interactive = readInteractive(reader, interactive);
        break;
      case tagOf(11, varint):
        foreignKeys = reader.varint() !== 0;
        break;
      default:
        reader.skip(tag, 11);
    }
  }
  const command: { -readonly [Field in keyof Command]: Command[Field] } = {
    texts,
    statements,
    transaction,
    schemaIndex,
    changesSchema,
    user,
    requestId,
  };
  checkFormat('command', format);
  checkStatementTable(command);
  if (foreignKeys !== undefined) command.foreignKeys = foreignKeys;
  if (idempotency !== undefined) {
    checkIdempotency(idempotency);
    command.idempotency = idempotency;
  }
  if (interactive !== undefined) {
    checkInteractive(interactive);
    command.interactive = interactive;
  }
  return command;
};

const digestBytes = 32;
const renderMax = 255;

/** Rejects an invalid key, digest or render flags. */
const checkIdempotency = ({ key, digest, render }: Idempotency): void => {
  if (!isIdempotencyKey(key)) throw malformedMessage('an invalid idempotency key');
  if (digest.length !== digestBytes) throw malformedMessage(`a digest of ${digest.length} bytes`);
  if (render > renderMax) throw malformedMessage(`render ${render}`);
};

const writeIdempotency = (
  writer: WireWriter,
  field: number,
  { key, digest, render }: Idempotency,
): void => {
  const start = writer.begin(field);
  writer.stringField(1, key);
  writer.bytesField(2, digest);
  if (render !== 0) writer.varintField(3, render);
  writer.end(start);
};

const emptyIdempotency: Idempotency = { key: '', digest: Buffer.alloc(0), render: 0 };

/** `previous` is an earlier occurrence of the field: protobuf merges them. */
const readIdempotency = (reader: WireReader, previous = emptyIdempotency): Idempotency => {
  let { key, digest, render } = previous;
  const outer = reader.enter();
  while (!reader.done) {
    const tag = reader.tag();
    if (tag === tagOf(1, bytes)) key = reader.string();
    else if (tag === tagOf(2, bytes)) digest = reader.bytes();
    else if (tag === tagOf(3, varint)) render = reader.varint();
    else reader.skip(tag, 3);
  }
  reader.leave(outer);
  return { key, digest, render };
};

const seedBytes = 16;

/** Rejects an invalid transaction ID or seed. */
const checkInteractive = ({ id, seed }: Interactive): void => {
  if (!isTransactionId(id)) throw malformedMessage('an invalid transaction ID');
  if (seed.length !== seedBytes) throw malformedMessage(`a seed of ${seed.length} bytes`);
};

const writeInteractive = (
  writer: WireWriter,
  field: number,
  { id, steps, timeMs, seed }: Interactive,
): void => {
  const start = writer.begin(field);
  writer.stringField(1, id);
  if (steps !== undefined) writer.varintField(2, 1);
  if (timeMs !== 0) writer.varintField(3, timeMs);
  writer.bytesField(4, seed);
  for (const step of steps ?? []) writer.bytesField(5, step);
  writer.end(start);
};

const emptyInteractive: Interactive = { id: '', timeMs: 0, seed: Buffer.alloc(0) };

/** `previous` is an earlier occurrence of the field: protobuf merges them. */
const readInteractive = (reader: WireReader, previous = emptyInteractive): Interactive => {
  let { id, timeMs, seed } = previous;
  let commits = previous.steps !== undefined;
  const steps = [...(previous.steps ?? [])];
  const outer = reader.enter();
  while (!reader.done) {
    const tag = reader.tag();
    if (tag === tagOf(1, bytes)) id = reader.string();
    else if (tag === tagOf(2, varint)) commits = reader.varint() !== 0;
    else if (tag === tagOf(3, varint)) timeMs = reader.varint();
    else if (tag === tagOf(4, bytes)) seed = reader.bytes();
    else if (tag === tagOf(5, bytes)) steps.push(reader.bytes());
    else reader.skip(tag, 5);
  }
  reader.leave(outer);
  return commits ? { id, timeMs, seed, steps } : { id, timeMs, seed };
};

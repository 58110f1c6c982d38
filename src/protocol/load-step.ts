// The log entries that replicate a database file; see docs/internals/formats.md#loads.
import type { WriteOrigin } from './command.ts';
import { commandFormats } from './command-kind.ts';
import { LoadStepSchema } from './generated/load_pb.js';
import { decodeProto, encodeProto, malformedMessage } from './protobuf.ts';

/** After this much cluster time without a step, a load loses its lock and may be displaced. */
export const loadExpiryMs = 30_000;

/**
 * Small enough that a chunk does not delay other traffic for long. Every node refuses a larger one,
 * so raising this changes the log format.
 */
export const loadChunkBytesMax = 1024 * 1024;

/** Bytes of a load's id. */
export const loadIdBytes = 16;

interface StepBase extends WriteOrigin {
  /** The load's ID: 16 random bytes. */
  readonly load: Uint8Array;
  /** For the audit log only. */
  readonly user: string;
  readonly requestId: string;
}

/** One step of a load. */
export type LoadStep = StepBase &
  (
    | {
        readonly kind: 'chunk';
        /** The chunk's offset in the file. */
        readonly bytes: number;
        readonly data: Uint8Array;
      }
    | {
        /** The upload is complete, and the file replaces the database. */
        readonly kind: 'database';
        /** The file size. */
        readonly bytes: number;
        /** SHA-256 of the file. */
        readonly digest: Uint8Array;
        /** If not 0, the file extends the database as of this index, and needs the lock. */
        readonly baseIndex: number;
      }
    /** Takes or renews the write lock. */
    | { readonly kind: 'lock' }
    | { readonly kind: 'abandon' }
  );

const loadFormat = commandFormats['load-step'];
const digestBytes = 32;

/** In the order of LoadStepKind, which counts from 1. */
const kinds: readonly LoadStep['kind'][] = ['chunk', 'database', 'lock', 'abandon'];

export const encodeLoadStep = (step: LoadStep): Buffer =>
  encodeProto(LoadStepSchema, {
    ...step,
    format: loadFormat,
    kind: kinds.indexOf(step.kind) + 1,
  });

/** Byte fields of the result are views into `input`. @throws CodedError `bad_request` */
export const decodeLoadStep = (input: Uint8Array): LoadStep => {
  const message = decodeProto(LoadStepSchema, input);
  const { format, load, user, requestId, data, digest, bytes, baseIndex } = message;
  const { credentialId, clientAddress } = message;
  const origin = clientAddress === undefined ? {} : { credentialId, clientAddress };
  if (format !== loadFormat) throw malformedMessage(`a load of format ${format}`);
  if (load.length !== loadIdBytes) throw malformedMessage(`a load's id of ${load.length} bytes`);
  const kind = kinds[message.kind - 1];
  if (kind === undefined) throw malformedMessage(`a step of kind ${message.kind}`);
  switch (kind) {
    case 'chunk':
      if (data.length === 0 || data.length > loadChunkBytesMax) {
        throw malformedMessage(`a chunk of ${data.length} bytes`);
      }
      return { kind, load, user, requestId, bytes, data };
    case 'database':
      if (digest.length !== digestBytes)
        throw malformedMessage(`a digest of ${digest.length} bytes`);
      return { kind, load, user, requestId, bytes, digest, baseIndex, ...origin };
    case 'lock':
    case 'abandon':
      return { kind, load, user, requestId };
  }
};

// A command holds the replicated statements of one request. Each distinct SQL text appears once, so
// a bulk of identical INSERTs is stored, authorized and prepared once.

/** An index into the command's texts, with parameters. */
export interface Statement {
  readonly text: number;
  readonly positional: readonly Value[];
  /** Named parameters without their prefix; empty when there are none. */
  readonly named: readonly (readonly [string, Value])[];
  /**
   * The 1-based position of each positional value among all parameters, named ones included. Absent
   * unless a named parameter precedes a positional one.
   */
  readonly places?: readonly number[];
}

/** The distinct texts of a request, and the statements that use them. */
export interface Sql {
  readonly texts: readonly string[];
  readonly statements: readonly Statement[];
}

/** Makes a request safe to retry: a repeat with the same key returns the first outcome. */
export interface Idempotency {
  /** See {@link isIdempotencyKey}. Keys are scoped to the user. */
  readonly key: string;
  /** SHA-256 of the request, 32 bytes. */
  readonly digest: Uint8Array;
  /** The `renderBits` with which every replica stores the outcome. */
  readonly render: number;
  /**
   * The index of an entry that precedes all attempts at this request. The leader refuses a key that
   * it does not know, unless it remembers all of the user's keys after that entry. Such a request
   * also has more space for its results.
   */
  readonly since?: number | undefined;
}

/** Commits an interactive transaction, or checks whether it has committed. */
export interface Interactive {
  /** See {@link isTransactionId}. */
  readonly id: string;
  /** The encoded Commands of its writing requests, in order. Absent in a check. */
  readonly steps?: readonly Uint8Array[];
  /** The leader's clock at its start, in milliseconds. This is 'now' in its statements. */
  readonly timeMs: number;
  /** 16 bytes: random() and randomblob() in its statements. */
  readonly seed: Uint8Array;
}

const transactionPattern = /^[0-9a-z]{1,11}-[0-9a-f]{32}$/;

/**
 * A transaction ID is the index of an entry that was committed before it began, in base 36, a dash
 * and 128 random bits in hexadecimal. A leading zero marks a concurrent transaction.
 */
export const isTransactionId = (text: string): boolean => transactionPattern.test(text);

/**
 * How a concurrent transaction begins: with steps that are `replayed`, or `held` like an ordinary
 * one, as it is after a conflict. Either way its rowids are reserved (reserved-rowids.ts).
 */
export const concurrencies = ['replayed', 'held'] as const;

export type Concurrency = (typeof concurrencies)[number];

export const transactionIdOf = (
  startIndex: number,
  random: Uint8Array,
  concurrency?: Concurrency,
): string =>
  `${concurrency === undefined ? '' : '0'}${startIndex.toString(36)}-${Buffer.from(random).toString('hex')}`;

/** The ID says so, because any API server may have to authorize the next step. */
export const isConcurrentId = (id: string): boolean => /^0[0-9a-z]+-[0-9a-f]{32}$/.test(id);

/** The log index in a transaction ID. */
export const transactionStartIndex = (id: string): number => Number.parseInt(id, 36);

/** Enough for two UUIDs and a name. */
const keyCharactersMax = 128;

const keyPattern = new RegExp(`^[\\x21-\\x7e]{1,${keyCharactersMax}}$`);

/** A key is 1 to 128 printable ASCII characters without spaces. */
export const isIdempotencyKey = (text: string): boolean => keyPattern.test(text);

/** Begins the keys of the empty requests with which a purge evicts expired keys. */
export const purgeKeyPrefix = 'purge-';

/**
 * Who sent a write. It has no effect on how the write is applied. Both fields are absent in the
 * cluster's own writes, and in those of a leader before version 1.4.
 */
export interface WriteOrigin {
  /** The ID of a token or a signer, or the serial of a certificate. Absent for a password. */
  readonly credentialId?: string | undefined;
  readonly clientAddress?: string | undefined;
}

/** The statements of one request, as proposed to the log. */
export interface Command extends Sql, WriteOrigin {
  /** Whether the statements run in one transaction. */
  readonly transaction: boolean;
  /** The schema that the statements were authorized for. Only the leader compares it. */
  readonly schemaIndex: number;
  /** Some statement changes the schema: if it fails, the later ones do not run. */
  readonly changesSchema: boolean;
  /** The authenticated user. Permissions are not checked again when the command is applied. */
  readonly user: string;
  readonly requestId: string;
  /** Without it, a repeated request is applied again. */
  readonly idempotency?: Idempotency | undefined;
  /** If present, the command has no statements of its own. */
  readonly interactive?: Interactive;
  /** PRAGMA foreign_keys at the start of the request. Absent: the cluster's setting. */
  readonly foreignKeys?: boolean | undefined;
  /**
   * Nothing runs after a failure within the request's own BEGIN or SAVEPOINT. Only the leader reads
   * this. It records the remaining statements as failed, so every release skips them.
   */
  readonly endsWithFailedTransaction?: true | undefined;
}

/**
 * `bigint` is INTEGER (-2^63 to 2^63 - 1), `number` is REAL, `string` is TEXT, `Uint8Array` is
 * BLOB, `boolean` is INTEGER 1 or 0, `null` is NULL. A JavaScript number is never an INTEGER here.
 */
export type Value = null | bigint | number | string | Uint8Array | boolean;

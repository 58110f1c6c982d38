// The syntax of credentials: passwords and bcrypt hashes, HTTP Basic (RFC 7617) and bearer tokens.
//
// A token is `stk_<id>_<secret>`. The secret has 256 random bits, so the auth file can store a
// plain SHA-256 digest instead of a slow hash.
import { isUtf8 } from 'node:buffer';
import { hash, timingSafeEqual } from 'node:crypto';
import type { Random } from '#base/io/random.ts';
import type { Permission } from './principal.ts';

/** bcrypt silently ignores bytes beyond this length. */
export const passwordBytesMax = 72;
/** Lower costs are too easy to crack. Higher ones make logins too slow (14 takes 1.3 s). */
export const bcryptCostMin = 10;
export const bcryptCostMax = 14;
/** The cost of new hashes: about a third of a second. */
export const bcryptCostDefault = 12;

const hashPattern = /^\$2[aby]\$(\d\d)\$[./A-Za-z0-9]{53}$/;

/** The cost of a bcrypt hash; undefined if the hash is invalid or unsupported. */
export const bcryptCostOf = (hash: string): number | undefined => {
  const digits = hashPattern.exec(hash)?.[1];
  if (digits === undefined) return undefined;
  const cost = Number(digits);
  return cost >= bcryptCostMin && cost <= bcryptCostMax ? cost : undefined;
};

/** Passwords are hashed in NFC, so that both encodings of `é` match. */
export const normalizePassword = (password: string): string => password.normalize('NFC');

/** Why a text cannot be a password, or undefined. */
export const passwordProblem = (password: string): string | undefined => {
  if (password.length === 0) return 'it is empty';
  if (password.includes('\0')) return 'it contains a NUL character';
  if (Buffer.byteLength(normalizePassword(password)) > passwordBytesMax) {
    return `it has more than ${passwordBytesMax} bytes, which bcrypt would truncate`;
  }
  return undefined;
};

export type BasicCredentials =
  | { readonly kind: 'credentials'; readonly user: string; readonly password: string }
  | { readonly kind: 'malformed'; readonly reason: string };

const basicPattern = /^basic +([A-Za-z0-9+/]+={0,2}) *$/i;
/** Enough for the longest user name and password. */
const headerCharactersMax = 1024;

const malformed = (reason: string): BasicCredentials => ({ kind: 'malformed', reason });

/** Parses an Authorization header. The scheme is case-insensitive. */
export const parseBasicCredentials = (header: string): BasicCredentials => {
  if (header.length > headerCharactersMax) return malformed('the Authorization header is too long');
  const base64 = basicPattern.exec(header)?.[1];
  if (base64 === undefined) return malformed('only the Basic and Bearer schemes are supported');
  const bytes = Buffer.from(base64, 'base64');
  if (bytes.toString('base64').replace(/=+$/, '') !== base64.replace(/=+$/, '')) {
    return malformed('the credentials are not base64');
  }
  if (!isUtf8(bytes)) return malformed('the credentials are not UTF-8');
  const text = bytes.toString('utf8');
  const colon = text.indexOf(':');
  if (colon < 0) return malformed('the credentials have no colon');
  return { kind: 'credentials', user: text.slice(0, colon), password: text.slice(colon + 1) };
};

/** A token as stored in the auth file. */
export interface FileToken {
  /** 16 hexadecimal digits. */
  readonly id: string;
  /** SHA-256 of the whole token, 64 hexadecimal digits. */
  readonly digest: string;
  /** Milliseconds since 1970. */
  readonly expiresMs: number;
  /** From creation to expiry. */
  readonly lifetimeMs: number;
  /** Restricts the user's permissions. Undefined: no restriction. */
  readonly permissions: readonly Permission[] | undefined;
}

const idBytes = 8;
const secretBytes = 32;
const tokenPattern = /^stk_([0-9a-f]{16})_[A-Za-z0-9_-]{43}$/;
const bearerPattern = /^bearer +(\S+) *$/i;

/** Generates a token. Only `id` and `digest` may be stored. */
export const newToken = (
  random: Random,
): { readonly id: string; readonly token: string; readonly digest: string } => {
  const id = Buffer.from(random.bytes(idBytes)).toString('hex');
  const token = `stk_${id}_${Buffer.from(random.bytes(secretBytes)).toString('base64url')}`;
  return { id, token, digest: hash('sha256', token) };
};

/** The JSON Web Token in an Authorization header, if it has the form of one. */
export const parseJwt = (header: string): string | undefined =>
  /^bearer +([\w-]+\.[\w-]+\.[\w-]*) *$/i.exec(header)?.[1];

export const isBearer = (header: string): boolean => /^bearer\b/i.test(header);

/** Extracts the token and its id from an Authorization header; undefined if malformed. */
export const parseBearerToken = (
  header: string,
): { readonly id: string; readonly token: string } | undefined => {
  const token = bearerPattern.exec(header)?.[1] ?? '';
  const id = tokenPattern.exec(token)?.[1];
  return id === undefined ? undefined : { id, token };
};

/** Compares a token with a stored digest in constant time. */
export const matchesToken = (token: string, { digest }: FileToken): boolean =>
  timingSafeEqual(hash('sha256', token, 'buffer'), Buffer.from(digest, 'hex'));

/** The ID in a token. Any other text is returned unchanged, so that commands accept both. */
export const idOfToken = (text: string): string => /^stk_([0-9a-f]{16})_/.exec(text)?.[1] ?? text;

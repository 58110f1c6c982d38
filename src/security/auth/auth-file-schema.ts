// The schema of the auth file, published as config/auth.schema.json. It is rqlite's array of users,
// with additional optional keys.
import * as Type from 'typebox';
import { closedObject, hexDigits, nullable } from '#base/json/shapes.ts';
import { type Permission, permissionNames } from './principal.ts';
import { userLimits } from './user-limits.ts';

const listOf = <Item extends Type.TSchema>(item: Item, options: Type.TArrayOptions) =>
  Type.Immutable(Type.Array(item, options));

const permissions = (description: string) =>
  listOf(Type.Unsafe<Permission>(Type.Enum(permissionNames)), { description });

const tableNames = Type.Optional(
  listOf(Type.String({ minLength: 1, maxLength: 200 }), { maxItems: 1000 }),
);

const time = Type.String({
  title: 'a time such as 2027-01-31T00:00:00Z',
  pattern: '^\\d{4}-\\d\\d-\\d\\dT\\d\\d:\\d\\d:\\d\\d(\\.\\d{1,3})?Z$',
});

const token = closedObject({
  id: hexDigits(16),
  sha256: hexDigits(64, { description: 'The digest of the whole token.' }),
  created: Type.Optional(time),
  expires: time,
  note: Type.Optional(Type.String({ maxLength: 200 })),
  perms: Type.Optional(permissions("Restricts the user's permissions for this token.")),
});

export type TokenEntry = Type.Static<typeof token>;

const claimText = Type.String({ minLength: 1, maxLength: 1000 });

const signer = closedObject({
  issuer: Type.Optional(
    Type.String({
      description: 'An OpenID Connect issuer, exactly as in the claim iss.',
      title: 'an https URL without a query or credentials',
      pattern: '^https://[^?#@\\s]{1,1000}$',
    }),
  ),
  audience: Type.Optional(claimText),
  claims: Type.Optional(
    Type.Record(Type.String(), claimText, {
      description: 'What a token of the issuer must contain.',
      title: 'an object with at least one claim, such as {"sub": "billing"}',
      minProperties: 1,
    }),
  ),
  public_key: Type.Optional(
    Type.String({ description: 'An Ed25519 key, in PEM or base64url.', maxLength: 1000 }),
  ),
});

export type SignerEntry = Type.Static<typeof signer>;

export const userSchema = closedObject({
  username: Type.String({
    description: 'The user * applies to requests without credentials.',
    title: '1 to 64 letters, digits and the characters . _ @ -',
    pattern: '^(\\*|(?!\\.\\.?$)[A-Za-z0-9._@-]{1,64})$',
  }),
  password: Type.Optional(
    nullable(
      Type.String({
        description:
          'A bcrypt hash, or null for a user with only tokens or certificates. Only * may omit it.',
      }),
    ),
  ),
  perms: permissions('What the user may do. An empty list is allowed.'),
  allow_from: Type.Optional(
    listOf(Type.String(), {
      description: 'The addresses or CIDR ranges from which the user may connect.',
      minItems: 1,
      maxItems: 100,
    }),
  ),
  tables: Type.Optional(
    closedObject(
      {
        read: tableNames,
        write: tableNames,
        views: tableNames,
        schema: Type.Optional(
          Type.Boolean({ description: 'The user may read the definitions of all objects.' }),
        ),
      },
      {
        description:
          'The only tables that the user may read and write, and the views that it may read without their tables.',
      },
    ),
  ),
  tokens: Type.Optional(listOf(token, { maxItems: 100 })),
  signers: Type.Optional(
    listOf(signer, { description: 'Whose JSON Web Tokens log in as this user.', maxItems: 100 }),
  ),
  ...userLimits.properties,
});

export type UserEntry = Type.Static<typeof userSchema>;

export const authFileSchema = Type.Array(userSchema, { maxItems: 10_000 });

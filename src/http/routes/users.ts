// The current user, and for administrators all users, recent denials and reloading the auth file.
import type { FastifyPluginAsyncTypebox } from '@fastify/type-provider-typebox';
import * as Type from 'typebox';
import { CodedError } from '#base/errors.ts';
import { closedObject, count } from '#base/json/shapes.ts';
import { principalOf } from '#http/plugins/auth.ts';
import { querySchema } from '#http/query-parameters.ts';
import type { UserEntry } from '#security/auth/auth-file-schema.ts';
import { describeSigner, signerFrom } from '#security/auth/jwt/signer.ts';
import { userLimits } from '#security/auth/user-limits.ts';

const names = Type.Immutable(Type.Array(Type.String()));

const reloaded = closedObject(
  { added: names, removed: names, changed: names, revoked_tokens: names, connections_cut: count() },
  { description: 'What has changed.' },
);

const optionalText = Type.Optional(Type.String());
const tableRules = Type.Optional(
  closedObject({
    read: names,
    write: names,
    views: Type.Optional(names),
    schema: Type.Optional(Type.Boolean()),
  }),
);

const userSchema = closedObject({
  user: Type.String(),
  permissions: names,
  has_password: Type.Boolean(),
  tables: tableRules,
  allow_from: Type.Optional(names),
  ...userLimits.properties,
  tokens: Type.Array(
    closedObject({
      id: Type.String(),
      expires: Type.String(),
      note: optionalText,
      perms: Type.Optional(names),
    }),
  ),
  signers: Type.Array(closedObject({ id: Type.String(), accepts: Type.String() })),
});

const denialSchema = closedObject({
  time: optionalText,
  requestId: optionalText,
  user: optionalText,
  by: optionalText,
  token: optionalText,
  address: optionalText,
  action: optionalText,
  code: optionalText,
  detail: optionalText,
  repeated: Type.Optional(count()),
});

/** Without the password's hash and the tokens' digests. */
const describeUser = (entry: UserEntry): Type.Static<typeof userSchema> => {
  const { username, perms, password, tables, allow_from, tokens = [], signers = [] } = entry;
  return {
    user: username,
    permissions: perms,
    has_password: Boolean(password),
    ...(tables && { tables: { read: [], write: [], ...tables } }),
    ...(allow_from && { allow_from }),
    ...Object.fromEntries(Object.entries(entry).filter(([key]) => key in userLimits.properties)),
    tokens: tokens.map(({ sha256: _digest, ...token }) => token),
    signers: signers
      .map(signerFrom)
      .filter((signer) => typeof signer !== 'string')
      .map((signer) => ({ id: signer.id, accepts: describeSigner(signer) })),
  };
};

export const userRoutes: FastifyPluginAsyncTypebox = async (app) => {
  app.route({
    method: 'GET',
    url: '/whoami',
    config: { permissions: [] },
    schema: {
      summary: 'Returns the current user and its permissions.',
      querystring: querySchema('pretty'),
      response: {
        200: closedObject(
          { user: Type.String(), permissions: names, tables: tableRules },
          { description: 'The user of this request.' },
        ),
      },
    },
    handler: async (request) => {
      const { name, permissions, tables } = principalOf(request);
      return {
        user: name,
        permissions: [...permissions].sort(),
        ...(tables && { tables: tables.canonicalForm }),
      };
    },
  });

  app.route({
    method: 'GET',
    url: '/auth/users',
    config: { permissions: ['admin'] },
    schema: {
      summary: 'Lists the users, with their rules, tokens and signers, and no secrets.',
      querystring: querySchema('pretty'),
      response: {
        200: closedObject({ users: Type.Array(userSchema) }, { description: 'The users.' }),
      },
    },
    handler: async () => ({ users: (await app.services.backend.users()).map(describeUser) }),
  });

  app.route({
    method: 'GET',
    url: '/auth/denials',
    config: { permissions: ['admin'] },
    schema: {
      summary: "Lists the latest denials in this node's audit log since it started, newest first.",
      querystring: querySchema('pretty'),
      response: {
        200: closedObject({ denials: Type.Array(denialSchema) }, { description: 'The denials.' }),
      },
    },
    handler: async () => ({ denials: [...(await app.services.backend.denials())] }),
  });

  app.route({
    method: 'POST',
    url: '/auth/reload',
    config: { permissions: ['admin'], mutates: true, errors: ['auth_file_invalid'] },
    schema: {
      summary: "Reloads this node's auth file. An invalid file changes nothing.",
      querystring: querySchema('pretty'),
      response: { 200: reloaded },
    },
    handler: async (request) => {
      const result = await app.services.backend.reloadUsers(request.id);
      if (result.kind === 'kept') {
        // A missing or world-readable file is reported as invalid too.
        const isFileError = result.code !== 'not_ready' && result.code !== 'internal';
        throw new CodedError(isFileError ? 'auth_file_invalid' : result.code, result.message, {
          applied: 'no',
        });
      }
      const { added, removed, changed, revoked } = result.reload;
      return { added, removed, changed, revoked_tokens: revoked, connections_cut: result.cutOff };
    },
  });
};

// `stockade user token add`, `list` and `revoke`. A bearer token is shown once, on creation; only
// its digest is stored.

import { newToken } from '#auth/credentials.ts';
import {
  type Command,
  type CommandInput,
  jsonOption,
  requireOneArgument,
  textOption,
} from '#cli/command.ts';
import { exitCodes } from '#cli/exit-code.ts';
import { CodedError } from '#errors.ts';
import { systemEffects } from '#io/effects.ts';
import { parseDurationMs } from '#text/duration.ts';
import { formatTable } from '#text/table.ts';
import { fileOptions, type RawToken, replaceUser, requireUser } from './auth-file-edit.ts';
import { splitList, validatePermissions } from './user-options.ts';
import { openUserStore } from './user-store.ts';

/** A longer lifetime would defeat the purpose of expiry. */
const ttlMsMax = 366 * 86_400_000;

/**
 * Parses a lifetime such as 30d into milliseconds.
 *
 * @throws CodedError `usage`
 */
const parseTtlMs = (text: string): number => {
  const ms = parseDurationMs(text) ?? 0;
  if (ms >= 60_000 && ms <= ttlMsMax) return ms;
  throw new CodedError('usage', `--ttl is ${JSON.stringify(text)}`, {
    hint: 'Use 1m to 366d, for example 30d.',
  });
};

const add = async (input: CommandInput): Promise<number> => {
  const name = requireOneArgument(input, 'the user', 'stockade user token add ci --ttl 30d');
  const expiresMs = systemEffects.clock.wallMs() + parseTtlMs(input.text('ttl'));
  const expires = `${new Date(expiresMs).toISOString().slice(0, 19)}Z`;
  const { id, token, digest } = newToken(systemEffects.random);
  const note = input.text('note');
  const perms = validatePermissions(splitList(input.text('perms')));
  const record: RawToken = {
    id,
    sha256: digest,
    expires,
    ...(note === '' ? {} : { note }),
    ...(perms.length === 0 ? {} : { perms }),
  };
  const store = await openUserStore(input);
  await store.edit((users) => {
    const user = requireUser(users, name);
    return replaceUser(users, { ...user, tokens: [...(user.tokens ?? []), record] });
  });
  process.stderr.write(
    `token ${id} of ${name}, until ${expires}; it is shown only once:\n` +
      'send it as Authorization: Bearer TOKEN\n',
  );
  process.stdout.write(`${token}\n`);
  return exitCodes.done;
};

const list = async (input: CommandInput): Promise<number> => {
  const [name] = input.args;
  const users = (await openUserStore(input)).read();
  const selectedUsers = name === undefined ? users : [requireUser(users, name)];
  const tokens = selectedUsers.flatMap(({ username, tokens: userTokens = [] }) =>
    userTokens.map(({ id, expires, note = '', perms = [] }) => ({
      id,
      user: username,
      expires,
      note,
      perms: perms.length === 0 ? ['all of its user'] : perms,
    })),
  );
  process.stdout.write(
    input.flag('json')
      ? `${JSON.stringify(tokens, null, 2)}\n`
      : formatTable([
          ['TOKEN', 'USER', 'EXPIRES', 'PERMISSIONS', 'NOTE'],
          ...tokens.map(({ id, user, expires, perms, note }) => [
            id,
            user,
            expires,
            perms.join(','),
            note,
          ]),
        ]),
  );
  return exitCodes.done;
};

const revoke = async (input: CommandInput): Promise<number> => {
  const argument = requireOneArgument(
    input,
    'the token ID',
    'stockade user token revoke 9f86d081884c7d65',
  );
  // Accept the complete token as well as its ID.
  const tokenId = /^stk_([0-9a-f]{16})_/.exec(argument)?.[1] ?? argument;
  const store = await openUserStore(input);
  await store.edit((users) => {
    const owner = users.find(({ tokens = [] }) => tokens.some((token) => token.id === tokenId));
    if (owner === undefined) {
      throw new CodedError('usage', `there is no token ${JSON.stringify(tokenId)}`, {
        hint: 'See: stockade user token list',
      });
    }
    const tokens = (owner.tokens ?? []).filter((token) => token.id !== tokenId);
    return replaceUser(users, { ...owner, tokens });
  });
  process.stderr.write(`token ${tokenId} is revoked in ${store.name}\n`);
  return exitCodes.done;
};

export const userTokenCommands: readonly Command[] = [
  {
    name: 'user token add',
    summary: 'create a bearer token for a user',
    usage: 'stockade user token add NAME [--ttl 30d] [--perms NAMES] [--note TEXT] [OPTIONS]',
    example: 'stockade user token add ci --ttl 90d',
    takesSettings: false,
    options: [
      {
        name: 'ttl',
        kind: 'text',
        value: 'TIME',
        defaultValue: '30d',
        description: 'lifetime in minutes (m), hours (h) or days (d), at most 366d',
      },
      textOption(
        'perms',
        'NAMES',
        'limit the token to these permissions (default: all that the user has)',
      ),
      textOption('note', 'TEXT', 'a description of the token'),
      ...fileOptions,
    ],
    run: add,
  },
  {
    name: 'user token list',
    summary: 'list tokens by their ids',
    usage: 'stockade user token list [NAME] [--json] [OPTIONS]',
    example: 'stockade user token list',
    takesSettings: false,
    options: [jsonOption, ...fileOptions],
    run: list,
  },
  {
    name: 'user token revoke',
    summary: 'revoke a token',
    usage: 'stockade user token revoke ID [OPTIONS]',
    example: 'stockade user token revoke 9f86d081884c7d65',
    takesSettings: false,
    options: fileOptions,
    run: revoke,
  },
];

// `stockade user token add`, `list` and `revoke`. A bearer token is shown once, on creation; only
// its digest is stored.

import { Command, Option } from '@commander-js/extra-typings';
import { durationIn } from '#base/command-line/parsers.ts';
import { report } from '#base/command-line/process-io.ts';
import { CodedError, messageOf } from '#base/errors.ts';
import { systemEffects } from '#base/io/effects.ts';
import { formatTable } from '#base/text/table.ts';
import { withLocalNode } from '#cli/cluster/admin-client.ts';
import { describeOtherCredentials, printNotes } from '#cli/cluster/revocation-report.ts';
import { jsonOption } from '#cli/options.ts';
import type { TokenEntry } from '#security/auth/auth-file-schema.ts';
import { idOfToken, newToken } from '#security/auth/credentials.ts';
import { replaceUser, requireUser, userCommand } from './auth-file-edit.ts';
import { parsePermissions } from './user-options.ts';
import { openUserStore } from './user-store.ts';

/** A longer lifetime would defeat the purpose of expiry. */
const parseTtlMs = durationIn('1m', '366d');

const formatSecond = (ms: number): string => `${new Date(ms).toISOString().slice(0, 19)}Z`;

const add = userCommand('add')
  .description('create a bearer token for a user')
  .argument('<NAME>', 'the user')
  .addOption(
    new Option('--ttl <TIME>', 'lifetime in minutes (m), hours (h) or days (d), at most 366d')
      .argParser(parseTtlMs)
      .default(parseTtlMs('30d'), '30d'),
  )
  .option(
    '--perms <NAMES>',
    'limit the token to these permissions (default: all that the user has)',
    parsePermissions,
  )
  .option('--note <TEXT>', 'a description of the token')
  .addHelpText('after', '\nExample: stockade user token add ci --ttl 90d')
  .action(async (name, { ttl, perms = [], note = '', ...options }) => {
    const fromNow = (ms: number): string => formatSecond(systemEffects.clock.wallMs() + ms);
    const expires = fromNow(ttl);
    const { id, token, digest } = newToken(systemEffects.random);
    const record: TokenEntry = {
      id,
      sha256: digest,
      created: fromNow(0),
      expires,
      ...(note === '' ? {} : { note }),
      ...(perms.length === 0 ? {} : { perms }),
    };
    const store = await openUserStore(options);
    await store.edit((users) => {
      const user = requireUser(users, name);
      return replaceUser(users, { ...user, tokens: [...(user.tokens ?? []), record] });
    });
    process.stderr.write(
      `token ${id} of ${name}, until ${expires}; it is shown only once:\n` +
        'send it as Authorization: Bearer TOKEN\n',
    );
    process.stdout.write(`${token}\n`);
  });

/** The last use of each token that the members know. It reports what they cannot know. */
const askLastUses = async (data: string | undefined): Promise<ReadonlyMap<string, string>> => {
  const known = await (data === undefined
    ? 'no node is running'
    : withLocalNode(data, (node) => node.tokenUses()).catch(messageOf));
  if (typeof known === 'string') {
    report(`the last uses are not known: ${known}`);
    return new Map();
  }
  const { sinceMs, uses, unanswered } = known;
  report(`a restart forgets uses, so some before ${formatSecond(sinceMs)} may be missing`);
  if (unanswered.length > 0)
    report(`${unanswered.join(', ')} did not answer, so the uses there are missing`);
  return new Map(uses.map(({ id, atMs }) => [id, formatSecond(atMs)]));
};

const list = userCommand('list')
  .description('list tokens, with their last use')
  .argument('[NAME]', 'only those of this user')
  .addOption(jsonOption)
  .action(async (name, options) => {
    const store = await openUserStore(options);
    const users = store.read();
    const selectedUsers = name === undefined ? users : [requireUser(users, name)];
    const lastUses = await askLastUses(store.node);
    const tokens = selectedUsers.flatMap(({ username, tokens: userTokens = [] }) =>
      userTokens.map(({ id, expires, note = '', perms = [] }) => ({
        id,
        user: username,
        expires,
        last_used: lastUses.get(id) ?? null,
        note,
        perms: perms.length === 0 ? ['all of its user'] : perms,
      })),
    );
    process.stdout.write(
      options.json
        ? `${JSON.stringify(tokens, null, 2)}\n`
        : formatTable([
            ['TOKEN', 'USER', 'EXPIRES', 'PERMISSIONS', 'NOTE', 'LAST USED'],
            ...tokens.map(({ id, user, last_used: lastUsed, expires, perms, note }) => [
              id,
              user,
              expires,
              perms.join(','),
              note,
              lastUsed ?? '-',
            ]),
          ]),
    );
  });

const revoke = userCommand('revoke')
  .description('revoke a token')
  .argument('<ID>', 'the token or its ID')
  .addHelpText('after', '\nExample: stockade user token revoke 9f86d081884c7d65')
  .action(async (argument, options) => {
    const tokenId = idOfToken(argument);
    const store = await openUserStore(options);
    let notes: readonly string[] = [];
    await store.edit((users) => {
      const owner = users.find(({ tokens = [] }) => tokens.some((token) => token.id === tokenId));
      if (owner === undefined) {
        throw new CodedError('usage', `there is no token ${JSON.stringify(tokenId)}`, {
          hint: 'See: stockade user token list',
        });
      }
      const tokens = (owner.tokens ?? []).filter((token) => token.id !== tokenId);
      notes = describeOtherCredentials({ ...owner, tokens });
      return replaceUser(users, { ...owner, tokens });
    });
    printNotes([`token ${tokenId} is revoked in ${store.name}`, ...notes]);
  });

export const tokenCommand = new Command('token')
  .description('add, list or revoke bearer tokens')
  .addCommand(add)
  .addCommand(list)
  .addCommand(revoke);

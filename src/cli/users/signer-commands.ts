// `stockade user signer add`, `list` and `revoke`: whose JSON Web Tokens log in as a user.

import { Command, InvalidArgumentError } from '@commander-js/extra-typings';
import { CodedError } from '#base/errors.ts';
import { systemEffects } from '#base/io/effects.ts';
import { formatTable } from '#base/text/table.ts';
import { describeOtherCredentials, printNotes } from '#cli/cluster/revocation-report.ts';
import { jsonOption } from '#cli/options.ts';
import { readPublicText } from '#config/data-directory/node-files.ts';
import type { SignerEntry } from '#security/auth/auth-file-schema.ts';
import { describeSigner, type Signer, signerFrom } from '#security/auth/jwt/signer.ts';
import { replaceUser, requireUser, userCommand } from './auth-file-edit.ts';
import { openUserStore } from './user-store.ts';

const addClaim = (text: string, claims?: Record<string, string>): Record<string, string> => {
  const [, name, value] = /^([^=]+)=(.+)$/s.exec(text) ?? [];
  if (name === undefined || value === undefined)
    throw new InvalidArgumentError('Use NAME=VALUE, as in sub=billing.');
  if (claims?.[name] !== undefined)
    throw new InvalidArgumentError('A claim has one value. Add another signer for each.');
  return { ...claims, [name]: value };
};

const requireSigner = (entry: SignerEntry): Signer => {
  const signer = signerFrom(entry);
  if (typeof signer !== 'string') return signer;
  throw new CodedError('usage', signer, { hint: 'See: stockade user signer add --help' });
};

const add = userCommand('add')
  .description('accept the JSON Web Tokens of an issuer, or of a public key, for a user')
  .argument('<NAME>', 'the user')
  .option('--issuer <URL>', 'an OpenID Connect issuer, exactly as in the claim iss')
  .option('--audience <TEXT>', 'with --issuer: the required value of the claim aud')
  .option(
    '--claim <NAME=VALUE>',
    'with --issuer: a required claim, such as sub=ci or realm_access.roles=dba; may be repeated',
    addClaim,
  )
  .option('--allow-unverified-email', 'with --claim email=...: do not add email_verified=true')
  .option('--public-key <FILE>', 'an Ed25519 public key, as for a libSQL server')
  .addHelpText(
    'after',
    '\nExample: stockade user signer add app --issuer https://id.example.com --audience stockade --claim sub=billing',
  )
  .action(
    async (name, { issuer, audience, claim, publicKey, allowUnverifiedEmail, ...options }) => {
      // Many issuers let their users enter any address.
      const mustBeVerified = claim?.['email'] !== undefined && allowUnverifiedEmail !== true;
      const claims = mustBeVerified ? { email_verified: 'true', ...claim } : claim;
      const entry: SignerEntry = {
        ...(issuer !== undefined && { issuer }),
        ...(audience !== undefined && { audience }),
        ...(claims !== undefined && { claims }),
        ...(publicKey !== undefined && {
          public_key: readPublicText(publicKey, systemEffects.files),
        }),
      };
      const signer = requireSigner(entry);
      const store = await openUserStore(options);
      await store.edit((users) => {
        const user = requireUser(users, name);
        return replaceUser(users, { ...user, signers: [...(user.signers ?? []), entry] });
      });
      process.stderr.write(`signer ${signer.id} of ${name}: ${describeSigner(signer)}\n`);
    },
  );

const list = userCommand('list')
  .description('list signers by their ids')
  .addOption(jsonOption)
  .action(async (options) => {
    const signers = (await openUserStore(options)).read().flatMap(({ username, signers = [] }) =>
      signers.map(requireSigner).map((signer) => ({
        id: signer.id,
        user: username,
        accepts: describeSigner(signer),
      })),
    );
    process.stdout.write(
      options.json
        ? `${JSON.stringify(signers, null, 2)}\n`
        : formatTable([['SIGNER', 'USER', 'ACCEPTS'], ...signers.map(Object.values)]),
    );
  });

const revoke = userCommand('revoke')
  .description('stop accepting the tokens of a signer')
  .argument('<ID>', 'its ID')
  .action(async (id, options) => {
    const isRevoked = (entry: SignerEntry): boolean => requireSigner(entry).id === id;
    const store = await openUserStore(options);
    let notes: readonly string[] = [];
    await store.edit((users) => {
      const owner = users.find(({ signers }) => signers?.some(isRevoked));
      if (owner === undefined) {
        throw new CodedError('usage', `there is no signer ${JSON.stringify(id)}`, {
          hint: 'See: stockade user signer list',
        });
      }
      const signers = (owner.signers ?? []).filter((entry) => !isRevoked(entry));
      notes = describeOtherCredentials({ ...owner, signers });
      return replaceUser(users, { ...owner, signers });
    });
    printNotes([`signer ${id} is revoked in ${store.name}`, ...notes]);
  });

export const signerCommand = new Command('signer')
  .description('add, list or revoke signers of JSON Web Tokens')
  .addCommand(add)
  .addCommand(list)
  .addCommand(revoke);

// The options with which `history` and `undo` choose archived writes.

import { InvalidArgumentError } from '@commander-js/extra-typings';
import { inform } from '#base/command-line/process-io.ts';
import { parseAddressRange } from '#base/io/addresses.ts';
import { targetCommand } from '#cli/target.ts';
import { idOfToken } from '#security/auth/credentials.ts';
import {
  clusterOption,
  identityOption,
  parseMoment,
  storeOption,
  timelineOption,
} from './store-options.ts';

const parseCredentialId = (text: string): string => {
  const id = idOfToken(text);
  if (/^[0-9a-f]+$/i.test(id)) return id;
  throw new InvalidArgumentError("Use the ID of a token or signer, or a certificate's serial.");
};

const checkAddress = (text: string): string => {
  const range = parseAddressRange(text);
  if (typeof range === 'string') throw new InvalidArgumentError(`${range}.`);
  return text;
};

/** A command with the options of a store, and those of `WriteConditions`. */
export const archiveCommand = (name: string) =>
  targetCommand(name)
    .addOption(storeOption)
    .option('--since <TIME>', 'only from this time, or this long ago', parseMoment)
    .option('--until <TIME>', 'only up to this time, or this long ago', parseMoment)
    .option('--user <NAME>', 'only the writes of this user')
    .option('--token <ID>', 'only with this token, signer or certificate', parseCredentialId)
    .option('--address <RANGE>', 'only from this address or CIDR range', checkAddress)
    .option('--text <TEXT>', 'only statements whose SQL or values contain this, in any case')
    .addOption(identityOption)
    .addOption(clusterOption)
    .addOption(timelineOption);

/** @param count see `WriteFilter.untraced` */
export const warnOfUntraced = (count: number): void => {
  if (count === 0) return;
  inform(`warning: ${count} writes from before version 1.4 have no token or address to match`);
};

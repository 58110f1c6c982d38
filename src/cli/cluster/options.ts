// Options that several of the cluster's commands share.
import type { CommandOption } from '#cli/command.ts';
import { durationMsOf } from '#duration.ts';
import { CodedError } from '#errors.ts';
import { type NodeName, nodeNameFrom } from '#identity/node-name.ts';
import { standardDirectory } from './node-directory.ts';

const port = (name: string, standard: string, meaning: string): CommandOption => ({
  name,
  kind: 'whole',
  value: 'PORT',
  standard,
  min: 1,
  max: 65_534,
  meaning,
});

/** The directory of this machine's node. */
export const dataOption: CommandOption = {
  name: 'data',
  kind: 'text',
  value: 'DIR',
  standard: standardDirectory,
  meaning: "the directory of this machine's node",
};

/** Ports of a new node. */
export const httpPortOption = port('http-port', '4001', 'port of the HTTPS API');
/** Where other nodes connect. */
export const peerPortOption = port(
  'peer-port',
  '4002',
  'port of the other nodes; joining nodes use the one behind it',
);

/** How long tokens live. */
export const ttlOption: CommandOption = {
  name: 'ttl',
  kind: 'text',
  value: 'TIME',
  standard: '15m',
  meaning: 'how long the join lines work, at most 60m',
};

/** Whether a person compares words. */
export const confirmOption: CommandOption = {
  name: 'confirm',
  kind: 'switch',
  value: '',
  standard: 'false',
  meaning: 'ask before each signature, showing six words that the new machine shows too',
};

/** For programs. */
export const jsonOption: CommandOption = {
  name: 'json',
  kind: 'switch',
  value: '',
  standard: 'false',
  meaning: 'JSON instead of a table',
};

/** Again and again. */
export const watchOption: CommandOption = {
  name: 'watch',
  kind: 'switch',
  value: '',
  standard: 'false',
  meaning: 'show it again every second, until Ctrl-C',
};

// Node names that somebody types: a wrong one is wrong usage, not a bad configuration.

/** @throws CodedError `usage` with the rule when the word is not a node name */
export const typedName = (word: string): NodeName => {
  try {
    return nodeNameFrom(word);
  } catch (error) {
    if (!(error instanceof CodedError)) throw error;
    throw new CodedError('usage', error.message, error.details);
  }
};

// Command-line options that take a duration.

/** Milliseconds within the bounds. @throws CodedError `usage` */
export const durationMsFrom = (
  option: string,
  text: string,
  minMs: number,
  maxMs: number,
): number => {
  const ms = durationMsOf(text);
  if (ms !== undefined && ms >= minMs && ms <= maxMs) return ms;
  throw new CodedError('usage', `--${option} is ${JSON.stringify(text)}`, {
    hint: `Use ${minMs / 1000}s to ${maxMs / 60_000}m, for example 15m.`,
  });
};

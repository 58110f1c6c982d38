// Options and argument parsers shared by the cluster and admission commands.
import { type CommandOption, switchOption } from '#cli/command.ts';
import { CodedError } from '#errors.ts';
import { type NodeName, nodeNameFrom } from '#identity/names.ts';
import { parseDurationMs } from '#text/duration.ts';
import { defaultDirectory } from './node-directory.ts';

const portOption = (name: string, defaultValue: string, description: string): CommandOption => ({
  name,
  kind: 'integer',
  value: 'PORT',
  defaultValue,
  min: 1,
  max: 65_534,
  description,
});

export const dataOption: CommandOption = {
  name: 'data',
  kind: 'text',
  value: 'DIR',
  defaultValue: defaultDirectory,
  description: "the directory of this machine's node",
};

export const httpPortOption = portOption('http-port', '4001', 'port of the HTTPS API');
export const peerPortOption = portOption(
  'peer-port',
  '4002',
  'port for other nodes; the join listener uses the next port',
);

export const ttlOption: CommandOption = {
  name: 'ttl',
  kind: 'text',
  value: 'TIME',
  defaultValue: '15m',
  description: 'lifetime of the join tokens, at most 60m',
};

export const confirmOption = switchOption(
  'confirm',
  'confirm the six-word key fingerprint of each node before signing',
);

export const watchOption = switchOption('watch', 'refresh every second until Ctrl-C');

/**
 * Parses a node name argument.
 *
 * @throws CodedError `usage`
 */
export const parseNodeName = (argument: string): NodeName => {
  try {
    return nodeNameFrom(argument);
  } catch (error) {
    if (!(error instanceof CodedError)) throw error;
    throw new CodedError('usage', error.message, error.details);
  }
};

/**
 * Parses a duration option into milliseconds and checks its range.
 *
 * @throws CodedError `usage`
 */
export const parseDurationOption = (
  option: string,
  text: string,
  minMs: number,
  maxMs: number,
): number => {
  const ms = parseDurationMs(text);
  if (ms !== undefined && ms >= minMs && ms <= maxMs) return ms;
  throw new CodedError('usage', `--${option} is ${JSON.stringify(text)}`, {
    hint: `Use ${minMs / 1000}s to ${maxMs / 60_000}m, for example 15m.`,
  });
};

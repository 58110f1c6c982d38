// Options and argument parsers that several commands share.
import { Option } from '@commander-js/extra-typings';
import { integerIn } from '#base/command-line/parsers.ts';
import { CodedError } from '#base/errors.ts';
import { type NodeName, nodeNameFrom } from '#base/identity/names.ts';

export const jsonOption = new Option('--json', 'print JSON');

const parsePort = integerIn(1, 65_534);

export const httpPortOption = new Option('--http-port <PORT>', 'port of the HTTPS API')
  .argParser(parsePort)
  .default(4001);

export const peerPortOption = new Option(
  '--peer-port <PORT>',
  'port for other nodes; the join listener uses the next port',
)
  .argParser(parsePort)
  .default(4002);

/** @throws CodedError `usage` */
export const parseNodeName = (argument: string): NodeName => {
  try {
    return nodeNameFrom(argument);
  } catch (error) {
    if (!(error instanceof CodedError)) throw error;
    throw new CodedError('usage', error.message, error.details);
  }
};

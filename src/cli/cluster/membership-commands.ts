// `stockade promote`, `transfer` and `remove`. They use the admin socket of the local node, which
// takes over leadership if a membership change requires it.
import { type Command, type CommandInput, requireOneArgument } from '#cli/command.ts';
import { exitCodes } from '#cli/exit-code.ts';
import { CodedError } from '#errors.ts';
import { adminPromote, adminRemove, adminTransfer } from '#ipc/admin-rpc.ts';
import { requestLocalNode } from './admin-client.ts';
import { dataOption, parseNodeName } from './options.ts';

const promote = async (input: CommandInput): Promise<number> => {
  const name = parseNodeName(
    requireOneArgument(input, 'one member to promote', promoteCommand.example),
  );
  await requestLocalNode(input, adminPromote, { name });
  process.stdout.write(`${name} is now a voter\n`);
  return exitCodes.done;
};

export const promoteCommand: Command = {
  name: 'promote',
  summary: 'make a read replica a voter; run it on a voter',
  usage: 'stockade promote NAME [--data DIR]',
  example: 'stockade promote r1',
  takesSettings: false,
  options: [dataOption],
  run: promote,
};

const transfer = async (input: CommandInput): Promise<number> => {
  const [argument, ...extra] = input.args;
  if (extra.length > 0) {
    throw new CodedError('usage', 'specify at most one voter', {
      hint: `For example: ${transferCommand.example}`,
    });
  }
  const to = argument === undefined ? '' : parseNodeName(argument);
  const { leader } = await requestLocalNode(input, adminTransfer, { to });
  process.stdout.write(`${leader} is the leader\n`);
  return exitCodes.done;
};

export const transferCommand: Command = {
  name: 'transfer',
  summary: 'transfer leadership to another voter',
  usage: 'stockade transfer [NAME] [--data DIR]',
  example: 'stockade transfer n2',
  takesSettings: false,
  options: [dataOption],
  run: transfer,
};

const remove = async (input: CommandInput): Promise<number> => {
  const name = parseNodeName(
    requireOneArgument(input, 'one member to remove', removeCommand.example),
  );
  await requestLocalNode(input, adminRemove, { name });
  process.stdout.write(
    `${name} is removed: its votes do not count and its key is refused permanently\n`,
  );
  return exitCodes.done;
};

export const removeCommand: Command = {
  name: 'remove',
  summary: 'remove a member permanently; run it on another member',
  usage: 'stockade remove NAME [--data DIR]',
  example: 'stockade remove n3',
  takesSettings: false,
  options: [dataOption],
  run: remove,
};

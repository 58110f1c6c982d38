// `stockade promote`: makes a read replica a voter. Asks the node of this machine, which takes over
// the leadership if it has to.
import type { Command, CommandInput } from '#cli/command.ts';
import { exitCodes } from '#cli/exit-code.ts';
import { CodedError } from '#errors.ts';
import { adminPromote, adminRemove, adminTransfer } from '#server/admin/admin-rpc.ts';
import { askNode, oneNameOf } from './admin-client.ts';
import { dataOption, typedName } from './options.ts';

const promote = async (input: CommandInput): Promise<number> => {
  const name = oneNameOf(input, 'promote', promoteCommand.example);
  await askNode(input, adminPromote, { name });
  process.stdout.write(`${name} votes from now on\n`);
  return exitCodes.done;
};

/** The command. */
export const promoteCommand: Command = {
  name: 'promote',
  summary: 'make a read replica a voter; run it on a voter',
  usage: 'stockade promote NAME [--data DIR]',
  example: 'stockade promote r1',
  takesSettings: false,
  options: [dataOption],
  run: promote,
};

// `stockade transfer`: gives the leadership to another voter, from whichever member it is asked at.

const transfer = async (input: CommandInput): Promise<number> => {
  const [word, ...more] = input.words;
  if (more.length > 0) {
    throw new CodedError('usage', 'name one voter, or none', {
      hint: `For example: ${transferCommand.example}`,
    });
  }
  const to = word === undefined ? '' : typedName(word);
  const { leader } = await askNode(input, adminTransfer, { to });
  process.stdout.write(`${leader} leads\n`);
  return exitCodes.done;
};

/** The command. */
export const transferCommand: Command = {
  name: 'transfer',
  summary: 'give the leadership to another voter',
  usage: 'stockade transfer [NAME] [--data DIR]',
  example: 'stockade transfer n2',
  takesSettings: false,
  options: [dataOption],
  run: transfer,
};

// `stockade remove`: removes a member for good. Asks the node of this machine, which takes over the
// leadership if it has to.

const remove = async (input: CommandInput): Promise<number> => {
  const name = oneNameOf(input, 'remove', removeCommand.example);
  await askNode(input, adminRemove, { name });
  process.stdout.write(
    `${name} is removed: its votes do not count and its key is refused for good\n`,
  );
  return exitCodes.done;
};

/** The command. */
export const removeCommand: Command = {
  name: 'remove',
  summary: 'remove a member for good; run it on another member',
  usage: 'stockade remove NAME [--data DIR]',
  example: 'stockade remove n3',
  takesSettings: false,
  options: [dataOption],
  run: remove,
};

// `stockade promote`, `transfer` and `remove`. They use the admin socket of the local node, which
// takes over leadership if a membership change requires it.
import { Command } from '@commander-js/extra-typings';
import { dataOption, parseNodeName } from '#cli/options.ts';
import { withLocalNode } from './admin-client.ts';

const promote = new Command('promote')
  .description('make a read replica a voter; run it on a voter')
  .argument('<NAME>', 'the read replica', parseNodeName)
  .addOption(dataOption)
  .addHelpText('after', '\nExample: stockade promote r1')
  .action(async (name, { data }) => {
    await withLocalNode(data, (node) => node.promote(name));
    process.stdout.write(`${name} is now a voter\n`);
  });

const transfer = new Command('transfer')
  .description('transfer leadership to another voter')
  .argument('[NAME]', 'the new leader', parseNodeName)
  .addOption(dataOption)
  .addHelpText('after', '\nExample: stockade transfer n2')
  .action(async (name, { data }) => {
    const leader = await withLocalNode(data, (node) => node.transfer(name ?? ''));
    process.stdout.write(`${leader} is the leader\n`);
  });

const remove = new Command('remove')
  .description('remove a member permanently; run it on another member')
  .argument('<NAME>', 'the member', parseNodeName)
  .addOption(dataOption)
  .addHelpText('after', '\nExample: stockade remove n3')
  .action(async (name, { data }) => {
    await withLocalNode(data, (node) => node.remove(name));
    process.stdout.write(
      `${name} is removed: its votes do not count and its key is refused permanently\n`,
    );
  });

export const membershipCommands = [promote, transfer, remove];

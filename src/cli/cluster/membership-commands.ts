// `stockade promote`, `transfer` and `remove`. They use the admin socket of the local node, which
// takes over leadership if a membership change requires it.

import { parseNodeName } from '#cli/options.ts';
import { targetCommand, withTargetNode } from '#cli/target.ts';

const promote = targetCommand('promote')
  .description('make a read replica a voter; run it on a voter')
  .argument('<NAME>', 'the read replica', parseNodeName)
  .addHelpText('after', '\nExample: stockade promote r1')
  .action(async (name, target) => {
    await withTargetNode(target, (node) => node.promote(name));
    process.stdout.write(`${name} is now a voter\n`);
  });

const transferNoticeMs = 3000;
const transferNotice =
  'waiting for the open transaction, or for a successor to apply the log; see: stockade nodes\n';

const transfer = targetCommand('transfer')
  .description('transfer leadership to another voter')
  .argument('[NAME]', 'the new leader', parseNodeName)
  .addHelpText('after', '\nExample: stockade transfer n2')
  .action(async (name, target) => {
    using _notice = setTimeout(() => process.stderr.write(transferNotice), transferNoticeMs);
    const leader = await withTargetNode(target, (node) => node.transfer(name ?? ''));
    process.stdout.write(`${leader} is the leader\n`);
  });

const remove = targetCommand('remove')
  .description('remove members permanently; run it on another member')
  .argument('<NAME...>', 'the members, which are removed one at a time')
  .addHelpText('after', '\nExample: stockade remove n3')
  .action(async (names, target) => {
    for (const name of new Set(names.map(parseNodeName))) {
      await withTargetNode(target, (node) => node.remove(name));
      process.stdout.write(
        `${name} is removed: its votes do not count and its key is refused permanently\n`,
      );
    }
  });

export const membershipCommands = [promote, transfer, remove];

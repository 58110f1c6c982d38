// One attack in a process of its own, so that what it costs its machine is not taken for waiting of
// the honest user: where there is CPU for only one of them, the honest user has it. Told what to do
// by one JSON argument; ends when its input ends, and says then what came of it.
import { readFileSync, writeFileSync } from 'node:fs';
import { setPriority } from 'node:os';
import { createSecureContext } from 'node:tls';
import { attacks, Tally } from './attacks.ts';

interface Orders {
  readonly name: string;
  readonly port: number;
  readonly ca: string;
  /** A file: not in the arguments, which others see. */
  readonly passwordFile: string;
  readonly user: string;
  readonly connections: number;
}

setPriority(19);
try {
  // Linux may share the processors out among sessions first; this process has one of its own.
  writeFileSync('/proc/self/autogroup', '19');
} catch {
  // It does not here.
}
const orders = JSON.parse(process.argv[2] ?? '{}') as Orders;
const attack = attacks.find(({ name }) => name === orders.name);
if (attack === undefined) throw new Error(`there is no attack ${orders.name}`);
const password = readFileSync(orders.passwordFile, 'utf8').trim();
const stop = new AbortController();
process.stdin.on('data', () => undefined);
process.stdin.on('end', () => stop.abort());
const tally = new Tally();
const { port, connections } = orders;
const credentials = `Basic ${Buffer.from(`${orders.user}:${password}`).toString('base64')}`;
const secureContext = createSecureContext({ ca: readFileSync(orders.ca) });
const target = { port, connections, credentials, secureContext };
const running = attack.run(target, tally, stop.signal);
// What it sends is made by now, which is no part of the attack.
process.stdout.write('\n');
await running;
tally.closeAll();
const report = {
  connections: tally.opened,
  heldMax: tally.heldMax,
  sentMib: Math.round(tally.sentBytes / 1024 ** 2),
  answers: Object.fromEntries(tally.answers),
};
process.stdout.write(`${JSON.stringify(report)}\n`, () => process.exit(0));

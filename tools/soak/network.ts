// A network namespace for each node, joined by a bridge. The clients are on the bridge itself.
import { execFileSync } from 'node:child_process';
import { mkdirSync } from 'node:fs';
import { networkInterfaces } from 'node:os';

/** The packets that a node sends, or those that it receives. */
export type Direction = 'from' | 'to';

const ipFile = '/sbin/ip';
/** No interface has this address, so frames that are sent to it vanish. */
const nowhere = '02:00:00:00:00:00';

const ip = (line: string): void => void execFileSync(ipFile, line.split(' '));
const tc = (line: string): void => void execFileSync('/sbin/tc', line.split(' '));

export class Namespaces {
  /** Needs private network and mount namespaces, so that the kernel removes everything on exit. */
  constructor(hosts: number) {
    if (Object.keys(networkInterfaces()).length > 0)
      throw new Error('this is the network of the machine; start the test with: npm run soak');
    mkdirSync('/run/netns', { recursive: true });
    execFileSync('/bin/mount', ['-t', 'tmpfs', 'none', '/run/netns']);
    ip('link add name bridge0 type bridge');
    ip('address add 10.0.0.254/24 dev bridge0');
    ip('link set dev bridge0 up');
    for (let index = 0; index < hosts; index++) {
      const name = `host${index}`;
      ip(`netns add ${name}`);
      ip(`link add name ${name} up master bridge0 type veth peer name eth0 netns ${name}`);
      ip(`-n ${name} address add ${this.hostOf(index)}/24 dev eth0`);
      for (const device of ['lo', 'eth0']) ip(`-n ${name} link set dev ${device} up`);
    }
  }

  hostOf(index: number): string {
    return `10.0.0.${index + 1}`;
  }

  /** The words to put before a command that runs on the host of node `index`. */
  wrapperOf(index: number): readonly string[] {
    return [ipFile, 'netns', 'exec', `host${index}`];
  }

  /** Silently drops the packets in one direction, until the result is disposed of. */
  cut(from: number, to: number): Disposable {
    const neighbor = `${this.hostOf(to)} dev eth0`;
    ip(`-n host${from} neighbor replace ${neighbor} lladdr ${nowhere} nud permanent`);
    return { [Symbol.dispose]: () => ip(`-n host${from} neighbor delete ${neighbor}`) };
  }

  /** Limits the rate of a node's link, until the result is disposed of. */
  throttle(index: number, direction: Direction, kbitPerSecond: number): Disposable {
    return this.#shape(index, direction, `rate ${kbitPerSecond}kbit burst 4000`);
  }

  /** Silently drops larger packets, as a wrong MTU does: they never fit the token bucket. */
  dropLarger(index: number, direction: Direction, bytesMax: number): Disposable {
    return this.#shape(index, direction, `rate 10mbit burst ${bytesMax}`);
  }

  /** A queue shapes what its device sends; see tc-tbf(8). */
  #shape(index: number, direction: Direction, bucket: string): Disposable {
    const host = `host${index}`;
    const [qdisc, device] = direction === 'from' ? [`-n ${host} qdisc`, 'eth0'] : ['qdisc', host];
    tc(`${qdisc} add dev ${device} root tbf ${bucket} latency 100ms`);
    return { [Symbol.dispose]: () => tc(`${qdisc} delete dev ${device} root`) };
  }
}

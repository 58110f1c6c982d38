// The links between the machines, and the introductions that nodes exchange over them.
import {
  decodeIntroduction,
  encodeIntroduction,
  type Introduction,
} from '#cluster/bootstrap/introduction.ts';
import type { Contact, Exchange } from '#cluster/bootstrap/introduction-exchange.ts';
import type { Discovery } from '#cluster/discovery/discovery.ts';
import { targetsAt } from '#cluster/discovery/discovery.ts';
import type { Machine } from './machine.ts';
import type { World } from './world.ts';

const exchangeTimeoutMs = 5000;

/** TCP needs both directions, so a link is cut in both. Several faults may cut the same one. */
export class Network {
  readonly #cuts = new Set<(a: Machine, b: Machine) => boolean>();
  readonly #drawDelayMs: () => number;

  constructor(drawDelayMs: () => number) {
    this.#drawDelayMs = drawDelayMs;
  }

  delayMs(): number {
    return this.#drawDelayMs();
  }

  isOpen(a: Machine, b: Machine): boolean {
    if (a === b) return true;
    for (const isCut of this.#cuts) if (isCut(a, b) || isCut(b, a)) return false;
    return true;
  }

  /** Returns the repair. */
  cut(isCut: (a: Machine, b: Machine) => boolean): () => void {
    this.#cuts.add(isCut);
    return () => void this.#cuts.delete(isCut);
  }
}

/** The machine that responds to a connection from `from`, if only with a reset. */
export const reach = (world: World, from: Machine, host: string): Machine | undefined => {
  const target = world.machines.get(host);
  return target?.isPowered === true && world.network.isOpen(from, target) ? target : undefined;
};

export const discoveryIn = ({ machines }: World): Discovery => ({
  targets: async () => targetsAt([...machines.values()].map(({ config }) => config.peer.advertise)),
  claim: async (proposal) => proposal,
  close: async () => undefined,
});

const contactOf = ({ member }: Machine, sent: Introduction): Contact => {
  const introduction = decodeIntroduction(encodeIntroduction(sent));
  if (introduction === undefined) throw new Error(`${member.name} sends a malformed introduction`);
  return { name: member.name, keyPin: member.keyPin, introduction };
};

export const exchangeFrom =
  (world: World, machine: Machine): Exchange =>
  ({ host }, own) =>
    new Promise((resolve) => {
      const { scheduler, network } = world;
      const { process = scheduler.outside } = machine;
      const timeout = scheduler.after(process, exchangeTimeoutMs, () => resolve('timed out'));
      const target = reach(world, machine, host);
      if (target === undefined) return;
      const reply = (result: Contact | string): void => {
        timeout[Symbol.dispose]();
        scheduler.after(process, network.delayMs(), () => resolve(result));
      };
      scheduler.after(target.process ?? scheduler.outside, 3 * network.delayMs(), () => {
        const response = target.port?.respond(contactOf(machine, own));
        reply(response === undefined ? 'connection refused' : contactOf(target, response));
      });
    });

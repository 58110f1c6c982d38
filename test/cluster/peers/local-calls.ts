// Peer calls between components in one process, through the real encoding and checks.

import { nodeNameFrom } from '#base/identity/names.ts';
import { PeerCalls } from '#cluster/peers/peer-calls.ts';

/** Returns the calls of a node by its name. All nodes of one network reach each other. */
export const createCallNetwork = (): ((name: string) => PeerCalls) => {
  const nodes = new Map<string, PeerCalls>();
  const callsOf = (name: string): PeerCalls => {
    const calls =
      nodes.get(name) ??
      new PeerCalls({
        call: (to, method, payload, _timeoutMs, respond) => {
          const response = callsOf(to).dispatch(nodeNameFrom(name), method, Buffer.from(payload));
          void response.then((reply) => {
            if (typeof reply === 'string') respond({ kind: 'failed', reason: reply, sent: false });
            else respond({ kind: 'reply', payload: Buffer.from(reply) });
          });
        },
      });
    nodes.set(name, calls);
    return calls;
  };
  return callsOf;
};

// Withdraws the transactions that a lost node has asked to begin. The reply cannot reach their
// clients, so each would hold the writer until `db.transactionBlockMs`, one after another.
//
// A transaction that has already begun stays, because its client may continue through another node.

import type { NodeName } from '#base/identity/names.ts';

export class ForwardedBegins {
  readonly #cancel: (requestId: string) => void;
  readonly #waiting = new Set<{ readonly from: NodeName; readonly requestId: string }>();

  constructor(cancel: (requestId: string) => void) {
    this.#cancel = cancel;
  }

  /** Remembers a request until its response, and returns that. */
  async track<Response>(
    from: NodeName,
    requestId: string,
    response: Promise<Response>,
  ): Promise<Response> {
    const begin = { from, requestId };
    this.#waiting.add(begin);
    try {
      return await response;
    } finally {
      this.#waiting.delete(begin);
    }
  }

  /** Call it when the connection to a node has ended. */
  cancelFrom(name: NodeName): void {
    for (const { from, requestId } of this.#waiting) if (from === name) this.#cancel(requestId);
  }
}

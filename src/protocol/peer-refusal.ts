// Why a node closes a peer's connection.

/** The refusals on which the refused node acts. The names are part of the peer protocol. */
export const refusalCodes = ['removed_from_cluster', 'recovered_without'] as const;

export type RefusalCode = (typeof refusalCodes)[number];

/** Programs decide by `code`, and `reason` is for people. */
export interface PeerRefusal {
  readonly reason: string;
  readonly code?: RefusalCode | undefined;
}

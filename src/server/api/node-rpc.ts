// The settings and state that a node and its API servers exchange. The methods of each side are in
// node-service.ts and api-service.ts.

import type { NodeConfig } from '#config/config.ts';
import type { LeaderView, NodeView } from '#service/backend.ts';

/** The settings of an API server. It asks for its certificates: see host-service.ts. */
export interface ApiServerStart {
  readonly config: NodeConfig;
  readonly cluster: string;
  /** Tells this process from the node's other API servers, also from earlier ones. */
  readonly number: number;
  /** `http.advertise` and `peer.advertise` as `host:port`. */
  readonly advertise: string;
  readonly peerAdvertise: string;
  /** The text of the auth file. */
  readonly authText: string;
  /** The node waits for `cluster.bootstrapExpect`, and only reports its state. */
  readonly awaitsCluster?: boolean;
}

/** The part of the view that changes with every batch. */
export interface ViewPush extends Omit<NodeView, 'name' | 'leader'> {
  readonly leader: LeaderView | undefined;
  /** When the view was produced, by `machineMs`. It may have been delayed in the pipe. */
  readonly atMs: number;
  /** Reads must wait; see `NodeState.isCatchingUp`. */
  readonly catchingUp: boolean;
}

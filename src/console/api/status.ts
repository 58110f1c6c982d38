// The parts of `/status` that the console shows.

export interface Status {
  readonly store: {
    readonly node_id: string;
    readonly leader: { readonly node_id: string };
    readonly raft: { readonly term: number; readonly commit_index: number };
    readonly sqlite3: {
      readonly version: string;
      readonly size?: number;
      readonly wal_size?: number;
    };
  };
  /** This node is receiving, building or replicating a load. */
  readonly load_running?: true;
  readonly disk: { readonly free_bytes: number };
  readonly certificates?: readonly { name: string; not_after: string; state: string }[];
  readonly backups?: {
    readonly store: string;
    readonly interval_seconds: number;
    readonly interval_max_seconds: number;
    readonly damage: readonly string[];
    readonly drill: {
      readonly last_success: {
        readonly at: string;
        readonly restored_at: string;
        readonly seconds: number;
        readonly checked: 'restore' | 'checksums';
      } | null;
    } | null;
  };
  readonly archive?: {
    readonly state: 'current' | 'unknown';
    readonly lag_entries: number | null;
    readonly lag_seconds: number | null;
    readonly ranges?: readonly {
      readonly timeline: number;
      readonly first_index: number;
      readonly last_index: number;
      readonly from: string;
      readonly to: string;
    }[];
  };
}

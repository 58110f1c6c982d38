// Every alarm, how urgent it is, and what to do about it. `npm run generate` writes the Prometheus
// rules, those of the Helm chart and docs/reference/alarms.md from this table.

/**
 * The worst first. `page`: data or availability is at risk now, so someone should be woken.
 * `ticket`: it can wait for working hours.
 */
export const severities = ['page', 'ticket'] as const;

export interface AlarmKind {
  readonly severity: (typeof severities)[number];
  /** An alert waits this long, because a shorter fault of this kind needs no one's help. */
  readonly alertAfterMinutes?: number;
  /** What to do, in whole sentences. */
  readonly action: string;
  /** The page of the manual that says more, from the root of the project. */
  readonly guide?: string;
}

const table = {
  apply_stalled: {
    severity: 'page',
    alertAfterMinutes: 1,
    action: 'On one node, check its disk. On all, an entry never ends, and has to be neutralized.',
    guide: 'docs/guides/recovery.md#an-entry-that-never-ends',
  },
  apply_blocked: {
    severity: 'page',
    alertAfterMinutes: 1,
    action: 'Finish the upgrade. If all nodes have the alarm, follow the guide.',
    guide: 'docs/guides/recovery.md#an-entry-is-blocked',
  },
  log_stalled: {
    severity: 'page',
    alertAfterMinutes: 1,
    action: 'The disk is not responding. Check `dmesg`.',
  },
  writes_stalled: {
    severity: 'page',
    alertAfterMinutes: 2,
    action: 'Check the disk or the links that the message names.',
    guide: 'docs/guides/operations.md#who-leads',
  },
  link_stalled: {
    severity: 'page',
    alertAfterMinutes: 1,
    action: 'Check the network between the nodes, its firewalls and its MTU.',
    guide: 'docs/guides/operations.md#who-leads',
  },
  disk_full: {
    severity: 'page',
    action: 'Free disk space.',
    guide: 'docs/guides/recovery.md#a-disk-is-full',
  },
  files_missing: {
    severity: 'page',
    action:
      'Run `stockade backup` first, and restart no node before that. Then replace this node, or restore that backup if most nodes have the alarm.',
    guide: 'docs/guides/recovery.md#files-were-deleted',
  },
  quota_exceeded: {
    severity: 'page',
    action: 'Delete rows, or raise `db.quotaBytes` on every node.',
  },
  readers_failed: {
    severity: 'page',
    alertAfterMinutes: 1,
    action:
      'The node cannot run SQL. If its program was deleted, install it again and restart. If the schema needs more memory, raise the setting that the alarm names.',
  },
  api_failed: {
    severity: 'page',
    alertAfterMinutes: 2,
    action: 'Find the cause of the exits in the log of the node.',
    guide: 'docs/guides/operations.md#who-leads',
  },
  outcomes_differ: {
    severity: 'page',
    action:
      'Check that the named replica is being repaired. Without a majority, choose the one to keep.',
    guide: 'docs/guides/recovery.md#replicas-differ',
  },
  content_differs: {
    severity: 'page',
    action:
      'Check that the named replica is being repaired. Without a majority, choose the one to keep, or rebuild the damaged index.',
    guide: 'docs/guides/recovery.md#replicas-differ',
  },
  history_lost: {
    severity: 'page',
    action: 'Find out which node was started from an old copy, and delete nothing until then.',
    guide: 'docs/guides/recovery.md#a-node-was-started-from-an-old-copy',
  },
  impossible_term: {
    severity: 'page',
    action: 'The named peer is faulty or compromised. Remove it.',
  },
  archive_failed: {
    severity: 'page',
    alertAfterMinutes: 10,
    action: 'Fix the store. Writes continue, but only the nodes have them.',
    guide: 'docs/guides/backups.md#when-the-store-is-down',
  },
  archive_unknown: {
    severity: 'page',
    alertAfterMinutes: 10,
    action: 'Give the leader the backup settings, or run `stockade transfer`.',
    guide: 'docs/guides/backups.md#when-the-leader-does-not-archive',
  },
  archive_forked: {
    severity: 'page',
    action:
      'Two clusters, or a node and its copy, use one store, or the cluster has started without writes that the store has. Save the history that you do not keep, and discard it.',
    guide: 'docs/guides/restoring.md#resolving-a-fork',
  },
  rebuild_failed: {
    severity: 'page',
    action: 'A cluster that starts from a backup cannot go on. Follow the advice in the message.',
    guide: 'docs/guides/restoring.md#rebuilding-a-cluster',
  },
  audit_failed: {
    severity: 'page',
    alertAfterMinutes: 1,
    action:
      'Make the audit log writable, and check its disk. By default, audited operations fail until then.',
  },
  users_differ: {
    severity: 'page',
    alertAfterMinutes: 3,
    action: 'Give all nodes the same auth file. A revoked credential may still work.',
    guide: 'docs/guides/users.md#distributing-the-file-yourself',
  },
  disk_slow: {
    severity: 'ticket',
    alertAfterMinutes: 2,
    action: 'Check the health, the load and the I/O limits of the disk.',
    guide: 'docs/guides/operations.md#who-leads',
  },
  memory_low: {
    severity: 'ticket',
    action: 'Give the node more memory.',
    guide: 'docs/guides/sizing.md#memory',
  },
  snapshot_failed: {
    severity: 'ticket',
    action: 'Fix the reason in the message. The snapshot is retried.',
    guide: 'docs/guides/recovery.md#a-follower-gets-no-snapshot',
  },
  quarantined: {
    severity: 'ticket',
    action: 'The node repairs itself with a snapshot. Find out why its data differed.',
    guide: 'docs/guides/recovery.md#replicas-differ',
  },
  removed: {
    severity: 'ticket',
    action: 'This node is no longer a member. Stop it.',
  },
  peer_outdated: {
    severity: 'ticket',
    action:
      'The named members are refused. Upgrade one minor release at a time, or all nodes at once.',
    guide: 'docs/guides/upgrading.md#skipping-a-release',
  },
  clock_differs: {
    severity: 'ticket',
    alertAfterMinutes: 2,
    action: 'Fix time synchronization. Writes take the current time from the leader.',
    guide: 'docs/guides/operations.md#clocks',
  },
  certificate_expiring: {
    severity: 'ticket',
    action: 'Renew the certificate or CA with the command in the message.',
    guide: 'docs/guides/certificates.md',
  },
  certificate_refused: {
    severity: 'ticket',
    action:
      'Correct the files in the message. The node uses the previous ones, and may not start again until then.',
    guide: 'docs/guides/certificates.md#files',
  },
  renewal_failed: {
    severity: 'ticket',
    action: 'Fix the reason in the message. Renewal is retried.',
    guide: 'docs/guides/certificates.md',
  },
  renewer_missing: {
    severity: 'ticket',
    action: 'Start the voter that renews certificates, or appoint another.',
    guide: 'docs/guides/certificates.md#appointing-another-voter',
  },
  handshakes_unbounded: {
    severity: 'ticket',
    action:
      'Install Stockade with its optional package koffi, and restart. Until then, anyone who reaches a port can stall the node.',
  },
  token_expiring: {
    severity: 'ticket',
    action: 'Replace the token, then revoke it. Or renew the client certificate.',
    guide: 'docs/guides/users.md',
  },
  issuer_unreachable: {
    severity: 'ticket',
    alertAfterMinutes: 10,
    action:
      'Restore access to the issuer, or revoke its signers. Its tokens stop working 24 hours after the last successful fetch.',
    guide: 'docs/guides/users.md#json-web-tokens',
  },
  backup_failed: {
    severity: 'ticket',
    action: 'Fix the reason in the message. The backup is retried.',
    guide: 'docs/guides/backups.md',
  },
  store_failed: {
    severity: 'ticket',
    alertAfterMinutes: 10,
    action: 'Fix the reason in the message. The check of the store is retried.',
    guide: 'docs/guides/backups.md#automatic-checks',
  },
  backup_damaged: {
    severity: 'ticket',
    action:
      'Find out what deleted, changed or withholds the objects in `backups.damage` of `/status`. The next backup clears the alarm. If it names a backup beyond the log, delete that and its manifest.',
  },
  drill_failed: {
    severity: 'ticket',
    action: 'Fix the reason in the message. The drill is retried.',
    guide: 'docs/guides/backups.md#automatic-checks',
  },
  store_not_shared: {
    severity: 'ticket',
    action:
      'Check the store file, credentials and mount of this voter. If all followers have the alarm, check those of the leader.',
    guide: 'docs/guides/backups.md#one-store-for-all-voters',
  },
  cdc_failed: {
    severity: 'ticket',
    alertAfterMinutes: 2,
    action:
      'Fix the receiver of the webhook, or its limit on the size of requests. Delivery is retried.',
    guide: 'docs/guides/change-capture.md#an-entry-is-too-large',
  },
  audit_changed: {
    severity: 'ticket',
    action: 'Another program modified the audit log. Verify it, investigate, and restart the node.',
  },
  logging_failed: {
    severity: 'ticket',
    alertAfterMinutes: 2,
    action:
      'Check the program or disk that receives standard error. The node goes on serving, and may drop lines.',
    guide: 'docs/guides/monitoring.md#logs',
  },
  file_stalled: {
    severity: 'ticket',
    alertAfterMinutes: 2,
    action:
      'Check the disk or mount of the file in the message. Until then, edits and renewals of that file take no effect.',
  },
  settings_differ: {
    severity: 'ticket',
    action: 'Give all voters the same value of the named setting.',
    guide: 'docs/guides/cluster.md#settings-of-the-cluster',
  },
  auth_file_ignored: {
    severity: 'ticket',
    action: 'Apply the edited auth file, or delete it to discard the edit.',
    guide: 'docs/guides/users.md#replicated-users',
  },
} as const satisfies Record<string, AlarmKind>;

export type AlarmName = keyof typeof table;

export const alarmKinds: ReadonlyMap<string, AlarmKind> = new Map(Object.entries(table));

/** A member that runs a later release may report an alarm that this one does not know. */
export const unknownAlarm: AlarmKind = {
  severity: 'page',
  action: 'Run `stockade status` on that node.',
};

/** The severity of an alarm, and what to do, with the path of its guide. */
export const adviceFor = (name: string): Pick<AlarmKind, 'severity' | 'action'> => {
  const { severity, action, guide } = alarmKinds.get(name) ?? unknownAlarm;
  return { severity, action: guide === undefined ? action : `${action} See ${guide}` };
};

/** Sorts by severity, and otherwise keeps the order. */
export const worstFirst = <Alarm extends { readonly name: string }>(
  alarms: Iterable<Alarm>,
): Alarm[] => {
  const rankOf = ({ name }: Alarm): number => severities.indexOf(adviceFor(name).severity);
  return [...alarms].sort((left, right) => rankOf(left) - rankOf(right));
};

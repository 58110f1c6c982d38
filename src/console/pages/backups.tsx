// The backups page: the schedule, the lag, the last drill, and the times that can be restored.

import type { ClusterOverview } from '#base/json/cluster-overview.ts';
import { getJson } from '#console/api/session.ts';
import type { Status } from '#console/api/status.ts';
import {
  Card,
  Empty,
  Figures,
  List,
  Notice,
  Page,
  Spinner,
  Time,
} from '#console/widgets/basics.tsx';
import { formatCount, formatDuration, formatTime } from '#console/widgets/format.ts';
import { useLoad } from '#console/widgets/load.ts';
import { Unanswered } from '#console/widgets/unanswered.tsx';
import { BackupTransfer } from './backup-transfer.tsx';

const pauseMs = 5000;

const alarmPattern = /^(backup|archive|store|drill|rebuild)_/;

const drillFigure = ({ drill }: NonNullable<Status['backups']>) => {
  const title = 'Last restore drill';
  if (drill === null) return [title, 'Off', 'See backup.auto.drillInterval'] as const;
  if (drill.last_success === null) return [title, 'None yet', 'None has succeeded'] as const;
  const { at, restored_at: restoredAt, seconds, checked } = drill.last_success;
  const withKey = restoredAt === at ? 'Restored' : 'No new backup: compared checksums';
  const done = checked === 'restore' ? withKey : 'No key: compared only checksums,';
  const note = `${done} in ${formatDuration(seconds * 1000)}`;
  return [title, <Time key="drill" time={at} />, note] as const;
};

const describeInterval = (backups: NonNullable<Status['backups']>): string => {
  const seconds = new Set([backups.interval_seconds, backups.interval_max_seconds]);
  return `One every ${[...seconds].map((value) => formatDuration(value * 1000)).join(' to ')}`;
};

const lagFigure = (archive: Status['archive']) => {
  const title = 'Archive lag';
  const { lag_seconds: seconds = null, lag_entries: entries = null } = archive ?? {};
  if (seconds === null || entries === null) {
    return [title, 'Unknown', 'The leader has not reported'] as const;
  }
  const note = `Entries not yet archived: ${formatCount(entries)}`;
  return [title, formatDuration(seconds * 1000), note] as const;
};

type ClusterBackups = ClusterOverview['backups'];

const newestFigure = (backups: ClusterBackups, note: string) =>
  [
    'Newest backup',
    backups?.newest ? <Time key="newest" time={backups.newest} /> : 'None known',
    note,
  ] as const;

/** `last_failure` covers only scheduled backups. The store, the archive and drills have alarms. */
const failureFigure = (backups: ClusterBackups, alarms: ClusterOverview['alarms']) => {
  const title = 'Last failure';
  if (alarms.length > 0) {
    return [title, 'Ongoing', [...new Set(alarms.map(({ name }) => name))].join(', ')] as const;
  }
  if (!backups?.last_failure)
    return [title, 'None', 'No backup has failed since the voters started'] as const;
  const { node, error, at } = backups.last_failure;
  return [title, <Time key="failure" time={at} />, `${node}: ${error}`] as const;
};

/** The leader lists only the ranges that it has lately seen in the store. */
const whyNoRange = (archive: Status['archive'], isSuspect: boolean): string => {
  if (archive?.state === 'unknown') return 'Unknown, because the leader has not reported.';
  return isSuspect
    ? 'Unknown, because the leader does not see any now. Check that the store is reachable and still has its backups.'
    : 'The leader has not found a backup in the store so far.';
};

export const BackupsPage = () => {
  const { value, error } = useLoad(
    (signal) =>
      Promise.all([
        getJson<Status>('/status', signal),
        getJson<ClusterOverview>('/cluster', signal),
      ]),
    [],
    pauseMs,
  );
  const [status, overview] = value ?? [];
  const { backups, archive } = status ?? {};
  const ofCluster = overview?.backups ?? null;
  const alarms = overview?.alarms.filter(({ name }) => alarmPattern.test(name)) ?? [];
  return (
    <Page
      title="Backups"
      note={
        backups && (
          <>
            Stored in <code>{backups.store}</code>
          </>
        )
      }
    >
      <Notice>{error}</Notice>
      {status === undefined && error === undefined && <Spinner />}
      {overview && <Unanswered {...overview} />}
      {alarms.map(({ node, name, message }) => (
        <Notice key={`${node} ${name}`}>
          {node}: {message}
        </Notice>
      ))}
      {backups === undefined && ofCluster && (
        <Figures
          figures={[
            newestFigure(ofCluster, 'This node has no schedule of its own'),
            failureFigure(ofCluster, alarms),
          ]}
        />
      )}
      {overview?.unanswered.length === 0 && ofCluster === null && (
        <div class="card">
          <Empty icon="history" title="No backups are scheduled">
            <p>
              Replicas do not protect against a wrong <code>DELETE</code>. Set{' '}
              <code>backup.auto.store</code> and <code>backup.auto.interval</code> on each voter, or
              take one backup now:
            </p>
            <pre>stockade backup backup.sqlite</pre>
          </Empty>
        </div>
      )}
      {backups && (
        <>
          <Figures
            figures={[
              newestFigure(ofCluster, describeInterval(backups)),
              lagFigure(archive),
              drillFigure(backups),
              failureFigure(ofCluster, alarms),
            ]}
          />
          <Card title="Restorable ranges" note="any moment within them can be restored">
            <List
              items={archive?.ranges?.toReversed() ?? []}
              empty={whyNoRange(archive, Boolean(ofCluster?.newest) || alarms.length > 0)}
              columns={{
                From: ({ from }) => formatTime(from),
                To: ({ to }) => formatTime(to),
                Entries: (range) =>
                  `${formatCount(range.first_index)}–${formatCount(range.last_index)}`,
                Timeline: ({ timeline }) => timeline,
              }}
            />
          </Card>
          {backups.damage.length > 0 && (
            <Card title="Damage" note="the ranges above do not depend on these objects">
              <List items={backups.damage} empty="" columns={{ Finding: (message) => message }} />
            </Card>
          )}
        </>
      )}
      <BackupTransfer />
    </Page>
  );
};

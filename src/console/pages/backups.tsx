// The backups page: the schedule, how far the archive lags, and the times that can be restored.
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

const pauseMs = 5000;

export const BackupsPage = () => {
  const { value: status, error } = useLoad(
    (signal) => getJson<Status>('/status', signal),
    [],
    pauseMs,
  );
  const { backups, archive, alarms = [] } = status ?? {};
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
      {alarms
        .filter(({ name }) => name === 'backup_failed' || name === 'archive_failed')
        .map(({ name, message }) => (
          <Notice key={name}>{message}</Notice>
        ))}
      {status && backups === undefined && (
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
              [
                'Newest backup',
                backups.newest ? <Time key="newest" time={backups.newest} /> : 'Not known here',
                `One every ${formatDuration(backups.interval_seconds * 1000)}`,
              ],
              [
                'Archive lag',
                archive ? formatDuration(archive.lag_seconds * 1000) : '–',
                archive && `Entries not yet archived: ${formatCount(archive.lag_entries)}`,
              ],
              [
                'Last failure',
                backups.last_failure ? (
                  <Time key="failure" time={backups.last_failure.at} />
                ) : (
                  'None'
                ),
                backups.last_failure?.error ?? 'Since this node started',
              ],
            ]}
          />
          <Card title="Restorable ranges" note="any moment within them can be restored">
            <List
              items={archive?.ranges?.toReversed() ?? []}
              empty="There is none before the first backup is stored."
              columns={{
                From: ({ from }) => formatTime(from),
                To: ({ to }) => formatTime(to),
                Entries: (range) =>
                  `${formatCount(range.first_index)}–${formatCount(range.last_index)}`,
                Timeline: ({ timeline }) => timeline,
              }}
            />
          </Card>
        </>
      )}
    </Page>
  );
};

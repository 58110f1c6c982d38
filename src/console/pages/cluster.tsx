// The cluster page: health, members, alarms, charts and running requests of all members.
import { useRef } from 'preact/hooks';
import type { ClusterOverview } from '#base/json/cluster-overview.ts';
import { formatBytes } from '#base/text/size.ts';
import {
  type Histogram,
  histogramFrom,
  histogramSince,
  quantileMs,
  totalOf,
} from '#console/api/metrics.ts';
import { getJson, may, request } from '#console/api/session.ts';
import type { Status } from '#console/api/status.ts';
import {
  Badge,
  Card,
  Figures,
  List,
  Notice,
  Page,
  Spinner,
  Time,
} from '#console/widgets/basics.tsx';
import { Chart } from '#console/widgets/chart.tsx';
import { formatCount, formatDuration, plural } from '#console/widgets/format.ts';
import { useLoad } from '#console/widgets/load.ts';
import { Unanswered } from '#console/widgets/unanswered.tsx';
import { RunningRequests } from './running-requests.tsx';

interface Member {
  readonly id: string;
  readonly api_addr?: string;
  readonly version: string;
  readonly voter: boolean;
  readonly reachable: boolean;
  readonly leader: boolean;
  readonly lag_entries?: number;
  /** The round trip, in seconds. */
  readonly time?: number;
}

/** One point of the charts. */
interface Sample {
  readonly seconds: number;
  readonly members: readonly Member[];
  /** Since the node started. Undefined without the permission `metrics`. */
  readonly histogram: Histogram | undefined;
}

const pauseMs = 2000;
/** Five minutes. */
const samplesMax = 150;

export const ClusterPage = () => {
  const history = useRef<readonly Sample[]>([]);
  const { value, error } = useLoad(
    async (signal) => {
      const [status, { nodes: members }, overview, metrics] = await Promise.all([
        getJson<Status>('/status', signal),
        getJson<{ nodes: Member[] }>('/nodes?ver=2&nonvoters&lag&timeout=2s', signal),
        getJson<ClusterOverview>('/cluster', signal),
        may('metrics')
          ? request('/metrics', { signal }).then((response) => response.text())
          : undefined,
      ]);
      const histogram = metrics === undefined ? undefined : histogramFrom(metrics);
      history.current = [
        ...history.current.slice(-samplesMax),
        { seconds: Date.now() / 1000, members, histogram },
      ];
      return { status, members, overview };
    },
    [],
    pauseMs,
  );
  const others = value?.members.filter(({ id }) => id !== value.status.store.node_id) ?? [];
  return (
    <Page title="Cluster" note={value && `As seen by ${value.status.store.node_id}`}>
      {error && (
        <Notice>
          {error} {value && 'What you see is out of date.'}{' '}
          {others.length > 0 && 'Try another node: '}
          {others.map((member) => [<MemberLink key={member.id} {...member} />, ' '])}
        </Notice>
      )}
      {value === undefined && error === undefined && <Spinner />}
      {value && (
        <>
          <Unanswered {...value.overview} />
          {value.overview.alarms.map(({ node, name, message, severity, action, since }) => (
            <Notice key={`${node} ${name}`} tone={severity === 'page' ? 'bad' : 'warn'}>
              <b>{name}</b> on {node}, raised <Time time={since} />
              <p>{message}</p>
              <p>
                <b>{severity === 'page' ? 'Act now:' : 'Can wait:'}</b> {action.replaceAll('`', '')}
              </p>
            </Notice>
          ))}
          <Summary {...value} isStale={error !== undefined} />
          <Charts samples={history.current} />
          <Members members={value.members} />
          <RunningRequests queries={value.overview.queries} />
        </>
      )}
    </Page>
  );
};

/** A member chooses its own URL, so that must not be able to run a script. */
const MemberLink = ({ id, api_addr: url }: Member) =>
  url?.startsWith('https://') ? <a href={`${url}/console/#/cluster`}>{id}</a> : id;

const Summary = (props: {
  status: Status;
  members: readonly Member[];
  overview: ClusterOverview;
  isStale: boolean;
}) => {
  const { status, members, overview } = props;
  const { leader, raft, sqlite3 } = status.store;
  const voters = members.filter(({ voter }) => voter);
  const spare =
    voters.filter(({ reachable }) => reachable).length - Math.floor(voters.length / 2) - 1;
  const health = (): readonly [string, string, string] => {
    if (props.isStale) return ['warn', 'Unknown', 'This node does not respond'];
    if (spare < 0) return ['bad', 'No quorum', 'Start the voters that are down'];
    if (!members.some((member) => member.leader && member.reachable))
      return ['warn', 'Electing', 'Writes wait for a leader'];
    const detail =
      spare === 0 ? 'Needs every running voter' : `Survives losing ${plural(spare, 'voter')}`;
    if (overview.alarms.length > 0 || members.some(({ reachable }) => !reachable))
      return ['warn', 'Degraded', detail];
    return overview.unanswered.length > 0
      ? ['warn', 'Unknown', detail]
      : ['good', 'Healthy', detail];
  };
  const [tone, verdict, detail] = health();
  return (
    <Figures
      figures={[
        [
          'Health',
          <span key="health" class={`dot ${tone}`}>
            {verdict}
          </span>,
          detail,
        ],
        ['Leader', leader.node_id || 'None', `Term ${raft.term}`],
        ['Committed entries', formatCount(raft.commit_index), `SQLite ${sqlite3.version}`],
        [
          'Database',
          formatBytes((sqlite3.size ?? 0) + (sqlite3.wal_size ?? 0)),
          `With its WAL; ${formatBytes(status.disk.free_bytes)} free on disk`,
        ],
      ]}
    />
  );
};

const Charts = ({ samples }: { readonly samples: readonly Sample[] }) => {
  const times = samples.map(({ seconds }) => seconds);
  /** Maps the requests since the sample before, and the seconds in which they came. */
  const series = (measure: (requests: Histogram, seconds: number) => number | null) =>
    samples.map(({ histogram, seconds }, at) => {
      const before = samples[at - 1];
      if (histogram === undefined || before?.histogram === undefined) return null;
      return measure(histogramSince(before.histogram, histogram), seconds - before.seconds);
    });
  const lagOf = (name: string) =>
    samples.map(({ members }) => members.find(({ id }) => id === name)?.lag_entries ?? null);
  return (
    <div class="charts">
      {may('metrics') && (
        <>
          <Chart
            title="SQL requests"
            unit="per second, at this node"
            times={times}
            series={[['requests', series((requests, seconds) => totalOf(requests) / seconds)]]}
          />
          <Chart
            title="Latency"
            unit="milliseconds"
            times={times}
            series={[
              ['median', series((requests) => quantileMs(requests, 0.5))],
              ['99th percentile', series((requests) => quantileMs(requests, 0.99))],
            ]}
          />
        </>
      )}
      <Chart
        title="Lag"
        unit="entries"
        times={times}
        series={samples.at(-1)?.members.map(({ id }) => [id, lagOf(id)]) ?? []}
      />
    </div>
  );
};

const Members = ({ members }: { readonly members: readonly Member[] }) => (
  <Card title="Members">
    <List
      items={members}
      columns={{
        Node: (member) => (
          <b>
            <MemberLink {...member} />
          </b>
        ),
        Role: ({ leader, voter }) =>
          leader ? (
            <Badge tone="good">leader</Badge>
          ) : (
            <Badge>{voter ? 'follower' : 'non-voter'}</Badge>
          ),
        State: ({ reachable }) => (
          <span class={`dot ${reachable ? 'good' : 'bad'}`}>
            {reachable ? 'up' : 'unreachable'}
          </span>
        ),
        Lag: ({ lag_entries: lag }) => (lag === undefined ? '–' : formatCount(lag)),
        'Round trip': ({ reachable, time = 0 }) => (reachable ? formatDuration(time * 1000) : '–'),
        Version: ({ version }) => version || '–',
        URL: ({ api_addr: url }) => <code>{url}</code>,
      }}
    />
  </Card>
);

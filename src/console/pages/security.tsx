// The security page: users, the expiry of tokens and certificates, and recent denials.
import { getJson, may, type TableRules } from '#console/api/session.ts';
import type { Status } from '#console/api/status.ts';
import { Badge, Card, List, Notice, Page, Spinner, Time } from '#console/widgets/basics.tsx';
import { formatRelative, formatTime } from '#console/widgets/format.ts';
import { useLoad } from '#console/widgets/load.ts';

interface User {
  readonly user: string;
  readonly permissions: readonly string[];
  readonly has_password: boolean;
  readonly tables?: TableRules;
  readonly allow_from?: readonly string[];
  readonly statement_deadline_ms?: number;
  readonly write_timeout_ms?: number;
  readonly libsql_read_level?: string;
  readonly libsql_freshness_ms?: number;
  readonly audit_reads?: boolean;
  readonly tokens: readonly { id: string; expires: string; note?: string; perms?: string[] }[];
  readonly signers: readonly { readonly id: string; readonly accepts: string }[];
}

interface Denial {
  readonly time: string;
  readonly user?: string;
  readonly token?: string;
  readonly address?: string;
  readonly action?: string;
  readonly code?: string;
  /** The message of the error, which names the table that a rule denied. */
  readonly detail?: string;
  readonly repeated?: number;
}

const pauseMs = 5000;
const soonMs = 7 * 86_400_000;

const Expiry = ({ time, isSoon }: { readonly time: string; readonly isSoon: boolean }) =>
  Date.parse(time) <= Date.now() ? (
    <Badge tone="bad">expired {formatRelative(time)}</Badge>
  ) : (
    <Badge tone={isSoon ? 'warn' : 'good'}>{formatRelative(time)}</Badge>
  );

const badges = (names: readonly string[]) => names.map((name) => <Badge key={name}>{name}</Badge>);

const describeLimit = (name: string, ms: number | undefined) => ms && `${name} ${ms / 1000}s`;

const describeRules = ({ tables, allow_from: addresses, ...limits }: User): string =>
  [
    tables && `reads ${tables.read.join(', ') || 'nothing'}`,
    tables && `writes ${tables.write.join(', ') || 'nothing'}`,
    tables?.views && `reads the views ${tables.views.join(', ')}`,
    tables?.schema && 'reads the schema',
    addresses && `from ${addresses.join(', ')}`,
    describeLimit('deadline', limits.statement_deadline_ms),
    describeLimit('write timeout', limits.write_timeout_ms),
    limits.libsql_read_level && `libSQL reads at the level ${limits.libsql_read_level}`,
    describeLimit('freshness', limits.libsql_freshness_ms),
    limits.audit_reads && 'its reads are audited',
  ]
    .filter(Boolean)
    .join('; ');

export const SecurityPage = () => {
  const { value, error } = useLoad(
    (signal) =>
      Promise.all([
        getJson<{ users: User[] }>('/auth/users', signal),
        getJson<{ denials: Denial[] }>('/auth/denials', signal),
        may('status') ? getJson<Status>('/status', signal) : undefined,
      ]),
    [],
    pauseMs,
  );
  const [{ users }, { denials }, status] = value ?? [{ users: [] }, { denials: [] }];
  const signers = users.flatMap(({ user, signers }) =>
    signers.map((signer) => ({ user, ...signer })),
  );
  return (
    <Page
      title="Security"
      note={
        <>
          Change users and tokens with <code>stockade user</code>.
        </>
      }
    >
      <Notice>{error}</Notice>
      {value === undefined && error === undefined && <Spinner />}
      {value && (
        <>
          <Card title="Users">
            <List
              items={users}
              columns={{
                User: ({ user }) => <b>{user}</b>,
                Permissions: ({ permissions }) => <span class="wrap">{badges(permissions)}</span>,
                Password: (user) => (user.has_password ? 'yes' : 'no'),
                Restrictions: (user) => <span class="wrap">{describeRules(user) || '–'}</span>,
              }}
            />
          </Card>
          <Card title="Tokens">
            <List
              items={users.flatMap(({ user, tokens }) =>
                tokens.map((token) => ({ user, ...token })),
              )}
              empty="There are no tokens."
              columns={{
                User: ({ user }) => <b>{user}</b>,
                Token: ({ id }) => <code>{id}</code>,
                Permissions: ({ perms }) =>
                  perms ? <span class="wrap">{badges(perms)}</span> : 'those of its user',
                Note: ({ note }) => (note ? <span class="wrap">{note}</span> : '–'),
                Expires: ({ expires }) => (
                  <Expiry time={expires} isSoon={Date.parse(expires) < Date.now() + soonMs} />
                ),
              }}
            />
          </Card>
          {signers.length > 0 && (
            <Card title="Signers of JSON Web Tokens">
              <List
                items={signers}
                columns={{
                  User: ({ user }) => <b>{user}</b>,
                  Signer: ({ id }) => <code>{id}</code>,
                  Accepts: ({ accepts }) => <code class="wrap">{accepts}</code>,
                }}
              />
            </Card>
          )}
          <Card title="Certificates" note="of this node">
            <List
              items={status?.certificates ?? []}
              empty="Showing them needs the permission status."
              columns={{
                Certificate: ({ name }) => <b>{name}</b>,
                'Valid until': ({ not_after: time }) => formatTime(time),
                Expires: ({ not_after: time, state }) => (
                  <Expiry time={time} isSoon={state !== 'good'} />
                ),
              }}
            />
          </Card>
          <Card title="Recent denials" note="at this node; its audit log has all of them">
            <List
              items={denials}
              empty="Nothing was denied since this node started."
              columns={{
                When: ({ time }) => <Time time={time} />,
                User: ({ user }) => user ?? '–',
                Token: ({ token }) => (token ? <code>{token}</code> : '–'),
                Address: ({ address }) => <code>{address}</code>,
                Request: ({ action }) => <code>{action}</code>,
                Reason: ({ code, detail }) => (
                  <span class="wrap">
                    <Badge tone="warn">{code}</Badge> {detail}
                  </span>
                ),
                Times: ({ repeated = 1 }) => repeated,
              }}
            />
          </Card>
        </>
      )}
    </Page>
  );
};

// The entry point of the web console: navigation between the pages that the user may use.

import { effect, signal } from '@preact/signals';
import { type FunctionComponent, render } from 'preact';
import { useRef } from 'preact/hooks';
import { identity, logOut, may, startSession } from './api/session.ts';
import { BackupTransferPage, seesTransfers } from './pages/backup-transfer.tsx';
import { BackupsPage } from './pages/backups.tsx';
import { ClusterPage } from './pages/cluster.tsx';
import { LoginPage } from './pages/login.tsx';
import { QueryPage } from './pages/query.tsx';
import { SecurityPage } from './pages/security.tsx';
import { StatementsPage } from './pages/statements.tsx';
import { TablesPage } from './pages/tables/tables.tsx';
import { Button, Empty, Icon, type IconName } from './widgets/basics.tsx';
import { guardTab, LeaveQuestion, leave } from './widgets/work.tsx';

interface PageEntry {
  readonly title: string;
  readonly icon: IconName;
  readonly isOffered: () => boolean;
  readonly View: FunctionComponent<{ readonly argument: string; readonly search: string }>;
}

const seesSchedule = (): boolean => may('admin') && may('status');

const pages: readonly PageEntry[] = [
  { title: 'Query', icon: 'query', isOffered: () => may('query'), View: QueryPage },
  { title: 'Tables', icon: 'table', isOffered: () => may('query'), View: TablesPage },
  { title: 'Cluster', icon: 'cluster', isOffered: () => may('status'), View: ClusterPage },
  { title: 'Statements', icon: 'plan', isOffered: () => may('status'), View: StatementsPage },
  { title: 'Security', icon: 'security', isOffered: () => may('admin'), View: SecurityPage },
  {
    title: 'Backups',
    icon: 'history',
    isOffered: () => seesSchedule() || seesTransfers(),
    View: () => (seesSchedule() ? <BackupsPage /> : <BackupTransferPage />),
  },
];

/** Any site can link here, so a URL only chooses what is shown, as in `#/tables/Album`. */
const routeOf = (hash: string) => {
  const [, name = '', argument = '', search = ''] = /^#\/(\w+)\/?([^?]*)\??(.*)$/.exec(hash) ?? [];
  try {
    return { hash, name, argument: decodeURIComponent(argument), search };
  } catch {
    return { hash, name, argument: '', search: '' };
  }
};

const route = signal(routeOf(location.hash));
const offeredPages = (): readonly PageEntry[] => pages.filter(({ isOffered }) => isOffered());

const pageOf = (name: string): PageEntry | undefined =>
  offeredPages().find(({ title }) => title.toLowerCase() === name) ?? offeredPages()[0];

addEventListener('hashchange', () => {
  const [old, next] = [route.value, routeOf(location.hash)];
  const proceed = (): void => {
    route.value = next;
  };
  const isSamePage = pageOf(old.name) === pageOf(next.name);
  if (isSamePage && old.argument === next.argument && old.search === next.search) proceed();
  else leave({ from: 'page', proceed, stay: () => history.pushState(null, '', old.hash || '#') });
});

// A held Enter acts once. Its repeats would run a script again, or answer the question that the
// first has opened. In a text they only add lines.
addEventListener(
  'keydown',
  (event) => {
    if (!event.repeat || event.key !== 'Enter') return;
    const [target] = event.composedPath();
    const isInText = target instanceof HTMLElement && target.matches('textarea, [contenteditable]');
    if (isInText && !event.ctrlKey && !event.metaKey) return;
    event.preventDefault();
    event.stopPropagation();
  },
  { capture: true },
);

/** The next user gets the same page, but not its table or the values of its filters. */
const logOutAndForget = (): void => {
  logOut();
  route.value = routeOf(`#/${route.value.name}`);
  history.replaceState(null, '', route.value.hash);
};

/** Empty follows the system. */
const theme = signal(localStorage.getItem('theme') ?? '');
effect(() => {
  document.documentElement.style.colorScheme = theme.value;
});

const toggleTheme = (): void => {
  const isDark =
    theme.value === ''
      ? matchMedia('(prefers-color-scheme: dark)').matches
      : theme.value === 'dark';
  theme.value = isDark ? 'light' : 'dark';
  localStorage.setItem('theme', theme.value);
};

const Console = () =>
  identity.value === undefined ? <LoginPage /> : <Shell user={identity.value.user} />;

const Shell = ({ user }: { readonly user: string }) => {
  const { hash, name, argument, search } = route.value;
  // Until the user logs out, each page opens where it was left, such as at a filtered table.
  const lastHashes = useRef(new Map<string, string>()).current;
  lastHashes.set(name, hash);
  const page = pageOf(name);
  return (
    <div class="shell">
      <header class="sidebar">
        <div class="brand">
          <img src="icon.svg" alt="" width="26" height="26" />
          <span>Stockade</span>
        </div>
        <nav aria-label="Pages">
          {offeredPages().map(({ title, icon }) => (
            <a
              key={title}
              href={lastHashes.get(title.toLowerCase()) ?? `#/${title.toLowerCase()}`}
              aria-current={title === page?.title && 'page'}
            >
              <Icon name={icon} />
              <span>{title}</span>
            </a>
          ))}
        </nav>
        <div class="account">
          <span title={user}>{user}</span>
          <Button class="quiet" icon="theme" label="Switch theme" onClick={toggleTheme} />
          <Button
            class="quiet"
            icon="logout"
            label="Log out"
            onClick={() => leave({ from: 'console', proceed: logOutAndForget })}
          />
        </div>
      </header>
      <main>
        {page === undefined ? (
          <Empty icon="security" title="There is nothing that you may see">
            An administrator can grant you the permission <code>query</code> or <code>status</code>.
          </Empty>
        ) : (
          <page.View argument={argument} search={search} />
        )}
      </main>
      <LeaveQuestion />
    </div>
  );
};

guardTab();
await startSession();
render(<Console />, document.body);

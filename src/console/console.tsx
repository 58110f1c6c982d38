// The entry point of the web console: navigation between the pages that the user may use.

import { effect, signal } from '@preact/signals';
import { type FunctionComponent, render } from 'preact';
import { identity, logOut, may, startSession } from './api/session.ts';
import { BackupsPage } from './pages/backups.tsx';
import { ClusterPage } from './pages/cluster.tsx';
import { LoginPage } from './pages/login.tsx';
import { QueryPage } from './pages/query.tsx';
import { SecurityPage } from './pages/security.tsx';
import { StatementsPage } from './pages/statements.tsx';
import { TablesPage } from './pages/tables.tsx';
import { Button, Empty, Icon, type IconName } from './widgets/basics.tsx';

interface PageEntry {
  readonly title: string;
  readonly icon: IconName;
  readonly permissions: readonly string[];
  readonly View: FunctionComponent<{ readonly argument: string }>;
}

const pages: readonly PageEntry[] = [
  { title: 'Query', icon: 'query', permissions: ['query'], View: QueryPage },
  { title: 'Tables', icon: 'table', permissions: ['query'], View: TablesPage },
  { title: 'Cluster', icon: 'cluster', permissions: ['status'], View: ClusterPage },
  { title: 'Statements', icon: 'plan', permissions: ['status'], View: StatementsPage },
  { title: 'Security', icon: 'security', permissions: ['admin'], View: SecurityPage },
  { title: 'Backups', icon: 'history', permissions: ['admin', 'status'], View: BackupsPage },
];

/** Any site can link here, so an address only chooses what is shown, as in `#/tables/Album`. */
const routeOf = (hash: string): readonly string[] => {
  try {
    return hash.split('/').slice(1).map(decodeURIComponent);
  } catch {
    return [];
  }
};

const route = signal(routeOf(location.hash));
addEventListener('hashchange', () => {
  route.value = routeOf(location.hash);
});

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

const Console = () => {
  if (identity.value === undefined) return <LoginPage />;
  const [name, argument = ''] = route.value;
  const offered = pages.filter(({ permissions }) => permissions.every(may));
  const page = offered.find(({ title }) => title.toLowerCase() === name) ?? offered[0];
  return (
    <div class="shell">
      <header class="sidebar">
        <div class="brand">
          <img src="icon.svg" alt="" width="26" height="26" />
          <span>Stockade</span>
        </div>
        <nav aria-label="Pages">
          {offered.map(({ title, icon }) => (
            <a
              key={title}
              href={`#/${title.toLowerCase()}`}
              aria-current={title === page?.title && 'page'}
            >
              <Icon name={icon} />
              <span>{title}</span>
            </a>
          ))}
        </nav>
        <div class="account">
          <span title={identity.value.user}>{identity.value.user}</span>
          <Button class="quiet" icon="theme" label="Switch theme" onClick={toggleTheme} />
          <Button class="quiet" icon="logout" label="Log out" onClick={() => logOut()} />
        </div>
      </header>
      <main>
        {page === undefined ? (
          <Empty icon="security" title="There is nothing that you may see">
            An administrator can grant you the permission <code>query</code> or <code>status</code>.
          </Empty>
        ) : (
          <page.View argument={argument} />
        )}
      </main>
    </div>
  );
};

await startSession();
render(<Console />, document.body);

// The console's entry point. The URL fragment selects one of four tabs, so that links and the Back
// button work.
import { request } from './api.js';
import { initBackupTab } from './backup.js';
import { showCluster } from './cluster.js';
import { announce, asListener, elementById, onClick } from './elements.js';
import { formatError, listOf, objectOf, textOf } from './present.js';
import { initQueryTab, setEditorText } from './query.js';
import { showSchema } from './schema.js';

const tabNames = ['query', 'schema', 'cluster', 'backup'];

const currentTab = () => {
  const fragment = location.hash.slice(1);
  return tabNames.includes(fragment) ? fragment : 'query';
};

const clusterIsShown = () => currentTab() === 'cluster' && document.visibilityState === 'visible';

/** @param {readonly string[]} permissions */
const refreshSchema = (permissions) =>
  showSchema(permissions, (sql) => {
    location.hash = 'query';
    setEditorText(sql);
  });

/** @param {readonly string[]} permissions */
const refreshCluster = (permissions) => showCluster(permissions, clusterIsShown);

/** @param {readonly string[]} permissions */
const showCurrentTab = async (permissions) => {
  const name = currentTab();
  for (const tab of tabNames) {
    elementById(`part-${tab}`, HTMLElement).hidden = tab !== name;
    const link = elementById(`to-${tab}`, HTMLAnchorElement);
    if (tab === name) link.setAttribute('aria-current', 'page');
    else link.removeAttribute('aria-current');
  }
  announce('');
  if (name === 'schema') await refreshSchema(permissions);
  if (name === 'cluster') await refreshCluster(permissions);
};

const init = async () => {
  elementById('host', HTMLElement).textContent = location.host;
  const response = await request('/whoami');
  if (response.status !== 200) {
    announce(formatError(response));
    return;
  }
  const { user, permissions } = objectOf(JSON.parse(response.text));
  const userPermissions = listOf(permissions).map(textOf);
  elementById('user', HTMLElement).textContent = textOf(user);
  initQueryTab(userPermissions);
  initBackupTab(userPermissions);
  onClick(elementById('refresh-schema', HTMLButtonElement), () => refreshSchema(userPermissions));
  onClick(elementById('refresh-cluster', HTMLButtonElement), () => refreshCluster(userPermissions));
  const onNavigate = asListener(() => showCurrentTab(userPermissions));
  addEventListener('hashchange', onNavigate);
  document.addEventListener('visibilitychange', () => {
    if (clusterIsShown()) onNavigate();
  });
  await showCurrentTab(userPermissions);
};

asListener(init)();

// The Cluster tab: members, replication lag, alarms, certificates and running requests.
import { getJson, request } from './api.js';
import {
  announce,
  asListener,
  button,
  element,
  elementById,
  errorLine,
  table,
} from './elements.js';
import {
  formatError,
  formatTimestamp,
  listOf,
  may,
  nodeViews,
  objectOf,
  textOf,
} from './present.js';

const refreshMs = 5000;

/** @typedef {import('./elements.js').Content} Content */

/**
 * @param {string} title
 * @param {...Content} contents
 */
const section = (title, ...contents) =>
  element('section', {}, element('h3', {}, title), ...contents);

/**
 * @param {string} title
 * @param {string} fault
 * @param {() => Content} contents
 */
const sectionOrError = (title, fault, contents) =>
  section(title, fault === '' ? contents() : errorLine(fault));

/**
 * @param {string} api
 * @returns {Content}
 */
const consoleLink = (api) =>
  api.startsWith('https://')
    ? element('a', { href: `${api}/console/`, target: '_blank', rel: 'noreferrer noopener' }, api)
    : api;

/**
 * @param {unknown} nodes
 * @param {unknown} consistency
 */
const nodesTable = (nodes, consistency) =>
  table(
    ['node', 'role', 'reachable', 'lag', 'applied', 'console', 'version'],
    nodeViews(nodes, consistency).map(({ name, role, reachable, lag, applied, api, version }) => [
      element('b', {}, name),
      role,
      element('span', { class: reachable ? 'good' : 'bad' }, reachable ? 'yes' : 'no'),
      lag,
      applied,
      consoleLink(api),
      version,
    ]),
  );

/** @param {unknown} status */
const alarmList = (status) => {
  const alarms = listOf(objectOf(status)['alarms']).map(objectOf);
  if (alarms.length === 0) return element('p', { class: 'good' }, 'None on this node');
  const rows = alarms.map(({ name, message, since }) => [
    textOf(name),
    textOf(message),
    formatTimestamp(since),
  ]);
  return table(['alarm', 'message', 'since'], rows);
};

/** @param {unknown} status */
const certificateTable = (status) =>
  table(
    ['certificate', 'days left', 'state', 'expires'],
    listOf(objectOf(status)['certificates'])
      .map(objectOf)
      .map(({ name, days_left, state, not_after }) => [
        textOf(name),
        textOf(days_left),
        element('span', { class: state === 'good' ? 'good' : 'bad' }, textOf(state)),
        formatTimestamp(not_after),
      ]),
  );

/** @param {string} id */
const kill = async (id) => {
  const response = await request(`/queries/${encodeURIComponent(id)}`, { method: 'DELETE' });
  announce(response.status === 200 ? `request ${id} was killed` : formatError(response));
  // Move the focus off the button, so that the next refresh can remove it.
  elementById('refresh-cluster', HTMLButtonElement).focus();
};

/**
 * @param {unknown} queries
 * @param {boolean} mayKill
 */
const queryTable = (queries, mayKill) => {
  const running = listOf(objectOf(queries)['queries']).map(objectOf);
  if (running.length === 0) return element('p', {}, 'None on this node');
  const rows = running.map(({ id, user, state, ms, text }) => [
    textOf(user),
    textOf(state),
    `${textOf(ms)} ms`,
    element('code', {}, textOf(text)),
    mayKill ? button('Kill', () => kill(textOf(id))) : '',
  ]);
  const permissionNotice = mayKill
    ? []
    : [element('p', { class: 'note' }, 'Killing a request requires the permission kill.')];
  return element(
    'div',
    {},
    table(['user', 'state', 'duration', 'statement', ''], rows),
    ...permissionNotice,
  );
};

const renderReadiness = async () => {
  const response = await request('/readyz');
  const isReport = response.status === 200 || response.status === 503;
  // A readiness report has one line per check. Other errors are JSON.
  if (!isReport || response.text.startsWith('{')) return errorLine(formatError(response));
  return element('pre', { class: response.status === 200 ? 'good' : 'bad' }, response.text);
};

/** @param {readonly string[]} permissions */
const renderSections = async (permissions) => {
  if (!may(permissions, 'status')) {
    const message = 'You may not see the cluster: it requires the permission status.';
    return [errorLine(message), section('This node', await renderReadiness())];
  }
  const [nodes, consistency, status, queries, ready] = await Promise.all([
    getJson('/nodes?ver=2&nonvoters&timeout=3s'),
    getJson('/consistency?timeout=3s'),
    getJson('/status'),
    getJson('/queries'),
    renderReadiness(),
  ]);
  const version = textOf(objectOf(objectOf(status.value)['build'])['version']);
  const node = textOf(objectOf(objectOf(status.value)['store'])['node_id']);
  return [
    sectionOrError('Nodes', nodes.fault, () => nodesTable(nodes.value, consistency.value)),
    ...(consistency.fault === '' ? [] : [errorLine(`Lag is not known: ${consistency.fault}`)]),
    section(node === '' ? 'This node' : `This node: ${node}, version ${version}`, ready),
    sectionOrError('Alarms', status.fault, () => alarmList(status.value)),
    sectionOrError('Certificates', status.fault, () => certificateTable(status.value)),
    sectionOrError('Running requests', queries.fault, () =>
      queryTable(queries.value, may(permissions, 'kill')),
    ),
  ];
};

let latestRefresh = 0;

/**
 * Renders the tab and refreshes it every few seconds while `isShown` is true.
 *
 * @param {readonly string[]} permissions
 * @param {() => boolean} isShown
 */
export const showCluster = async (permissions, isShown) => {
  latestRefresh += 1;
  const refreshId = latestRefresh;
  const container = elementById('cluster-parts', HTMLElement);
  const sections = await renderSections(permissions);
  if (refreshId !== latestRefresh) return;
  // Do not replace a button that the user is about to press.
  if (!container.contains(document.activeElement)) container.replaceChildren(...sections);
  const refresh = async () => {
    if (refreshId === latestRefresh && isShown()) await showCluster(permissions, isShown);
  };
  setTimeout(asListener(refresh), refreshMs);
};

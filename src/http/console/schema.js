// The Schema tab: tables, views, indexes and triggers.
import { runStatements } from './api.js';
import { button, element, elementById, errorLine, table } from './elements.js';
import { may, quoteName, resultsView } from './present.js';

/** A slightly stale schema is acceptable, so read replicas may serve it locally. */
const level = 'auto';

const objectsSql = `SELECT type, name, tbl_name, sql FROM sqlite_schema
  WHERE name NOT LIKE 'sqlite!_stat%' ESCAPE '!' ORDER BY tbl_name, type = 'index', name`;

const columnsSql = `SELECT m.name, c.name, c.type, c."notnull", c.dflt_value, c.pk, c.hidden
  FROM sqlite_schema AS m JOIN pragma_table_xinfo(m.name) AS c
  WHERE m.type IN ('table', 'view') ORDER BY m.name, c.cid`;

/** @typedef {import('./present.js').ResultView} ResultView */

/**
 * The rows of a result as texts.
 *
 * @param {ResultView | undefined} view
 * @returns {string[][]}
 */
const rowsOf = (view) =>
  view?.kind === 'rows'
    ? view.rows.map((row) =>
        row.map(({ kind, text, fullText }) => (kind === 'null' ? '' : (fullText ?? text))),
      )
    : [];

/**
 * @param {string[]} row
 * @returns {string[]}
 */
const columnCells = ([
  ,
  name = '',
  type = '',
  notNull = '',
  defaultValue = '',
  key = '',
  hidden = '',
]) => {
  const constraints = [
    key === '0' ? '' : `primary key ${key}`,
    notNull === '0' ? '' : 'not null',
    defaultValue === '' ? '' : `default ${defaultValue}`,
    hidden === '0' ? '' : 'generated or hidden',
  ];
  return [name, type, constraints.filter(Boolean).join(', ')];
};

/**
 * @param {string[]} object
 * @param {string[][]} columnRows
 * @param {string[][]} dependents
 * @param {(sql: string) => void} edit
 */
const objectElement = ([type = '', name = '', , sql = ''], columnRows, dependents, edit) => {
  const dependentRows = dependents.map(([kind = '', dependentName = '', , text = '']) => [
    kind,
    dependentName,
    element('code', {}, text === '' ? 'made by a constraint' : text),
  ]);
  return element(
    'details',
    { class: 'object' },
    element('summary', {}, element('b', {}, name), ` ${type}`),
    button('Show rows', () => edit(`SELECT * FROM ${quoteName(name)} LIMIT 100;`)),
    table(['column', 'type', 'constraints'], columnRows.map(columnCells)),
    ...(dependentRows.length === 0 ? [] : [table(['', 'name', 'SQL'], dependentRows)]),
    element('pre', {}, sql),
  );
};

/**
 * Shows the schema.
 *
 * @param {readonly string[]} permissions
 * @param {(sql: string) => void} edit puts a text into the editor and shows that
 */
export const showSchema = async (permissions, edit) => {
  const container = elementById('schema-list', HTMLElement);
  if (!may(permissions, 'query')) {
    container.replaceChildren(
      errorLine('You may not read the schema: it requires the permission query.'),
    );
    return;
  }
  const response = await runStatements('/db/query', [objectsSql, columnsSql], { level });
  const { views, fault } = resultsView(response, Number.MAX_SAFE_INTEGER);
  const [objectsView, columnsView] = views;
  if (fault !== '' || objectsView?.kind === 'error') {
    container.replaceChildren(
      errorLine(fault === '' && objectsView?.kind === 'error' ? objectsView.text : fault),
    );
    return;
  }
  const objectRows = rowsOf(objectsView);
  const columnRows = rowsOf(columnsView);
  const elements = objectRows
    .filter(([type]) => type === 'table' || type === 'view')
    .map((object) =>
      objectElement(
        object,
        columnRows.filter(([tableName]) => tableName === object[1]),
        objectRows.filter(
          ([type, , tableName]) =>
            tableName === object[1] && (type === 'index' || type === 'trigger'),
        ),
        edit,
      ),
    );
  const errors =
    columnsView?.kind === 'error'
      ? [errorLine(`The columns cannot be shown: ${columnsView.text}`)]
      : [];
  const emptyNotice = element('p', {}, 'There are no tables yet.');
  container.replaceChildren(...errors, ...(elements.length === 0 ? [emptyNotice] : elements));
};

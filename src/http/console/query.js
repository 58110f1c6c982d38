// The Query tab: the editor and its results.
import { runStatements } from './api.js';
import { announce, asListener, element, elementById, errorLine, table } from './elements.js';
import { addToHistory, readHistory } from './history.js';
import { dataPath, resultsView } from './present.js';
import { splitStatements } from './split-statements.js';

/** @typedef {import('./present.js').Cell} Cell */
/** @typedef {import('./present.js').ResultView} ResultView */

const editor = () => elementById('editor', HTMLTextAreaElement);
const level = () => elementById('level', HTMLSelectElement);

/**
 * @param {Cell} cell
 * @returns {HTMLElement}
 */
const cellElement = ({ kind, text, fullText, note }) => {
  const preview = element('span', { class: kind }, text);
  if (note === undefined) return preview;
  const length = element('small', {}, ` ${note}`);
  if (fullText === undefined) return element('span', {}, preview, length);
  const expansion = element('span', { class: 'text' }, fullText);
  return element('details', {}, element('summary', {}, preview, length), expansion);
};

/**
 * @param {ResultView} view
 * @param {string} statement
 * @returns {HTMLElement}
 */
const resultElement = (view, statement) => {
  const heading = element('h3', {}, element('code', {}, statement));
  if (view.kind === 'error') return element('section', {}, heading, errorLine(view.text));
  const note = element('p', { class: 'note' }, view.note);
  if (view.kind === 'done') return element('section', {}, heading, note);
  const { columns, types, rows } = view;
  const headings = columns.map((name, at) => `${name}${types[at] ? ` · ${types[at]}` : ''}`);
  const cells = rows.map((row) => row.map(cellElement));
  return element('section', {}, heading, note, table(headings, cells));
};

const shorten = (/** @type {string} */ text) => {
  const line = text.replaceAll(/\s+/g, ' ').trim();
  return line.length > 120 ? `${line.slice(0, 120)}…` : line;
};

const showHistory = () => {
  const list = elementById('history', HTMLSelectElement);
  const options = readHistory(sessionStorage).map((text) => {
    const option = element('option', {}, shorten(text));
    option.value = text;
    return option;
  });
  const placeholder = element('option', {}, options.length === 0 ? 'empty' : 'recent statements …');
  placeholder.value = '';
  list.replaceChildren(placeholder, ...options);
};

/** The selected text, or the whole text if nothing is selected. */
const textToRun = () => {
  const { value, selectionStart, selectionEnd } = editor();
  return selectionStart === selectionEnd ? value : value.slice(selectionStart, selectionEnd);
};

/**
 * @param {readonly string[]} permissions
 */
const runEditor = async (permissions) => {
  const results = elementById('results', HTMLElement);
  const path = dataPath(permissions);
  const text = textToRun();
  const statements = splitStatements(text);
  if (path === undefined || statements.length === 0) {
    announce(path === undefined ? 'You may not run statements.' : 'There is no statement to run.');
    return;
  }
  announce(`running ${statements.length} statement${statements.length === 1 ? '' : 's'} …`);
  const transaction = elementById('transaction', HTMLInputElement).checked;
  const startedMs = performance.now();
  const response = await runStatements(path, statements, { level: level().value, transaction });
  const roundTrip = `${(performance.now() - startedMs).toFixed(0)} ms round trip`;
  addToHistory(sessionStorage, text);
  showHistory();
  const { views, fault, time } = resultsView(response);
  const sections = views.map((view, at) => resultElement(view, statements[at] ?? ''));
  results.replaceChildren(...(fault === '' ? [] : [errorLine(fault)]), ...sections);
  const failed = fault !== '' || views.some(({ kind }) => kind === 'error');
  announce(
    `${failed ? 'failed' : 'done'}: ${time === '' ? '' : `${time} in the server, `}${roundTrip}`,
  );
};

/**
 * Puts a text into the editor.
 *
 * @param {string} text
 */
export const setEditorText = (text) => {
  editor().value = text;
  editor().focus();
};

/**
 * Initializes the tab.
 *
 * @param {readonly string[]} permissions
 */
export const initQueryTab = (permissions) => {
  const path = dataPath(permissions);
  const notice = elementById('query-rights', HTMLElement);
  if (path === undefined) {
    notice.textContent =
      'You may neither read nor write here: that requires the permission query or execute.';
  } else if (path !== '/db/request') {
    const only = path === '/db/query' ? 'only read' : 'only write';
    notice.textContent = `You may ${only} here: your user does not have both query and execute.`;
  }
  const runButton = elementById('run', HTMLButtonElement);
  runButton.disabled = path === undefined;
  const start = asListener(async () => {
    if (runButton.disabled) return;
    runButton.disabled = true;
    try {
      await runEditor(permissions);
    } finally {
      runButton.disabled = false;
    }
  });
  runButton.addEventListener('click', start);
  editor().addEventListener('keydown', (event) => {
    if (event.key !== 'Enter' || !(event.ctrlKey || event.metaKey)) return;
    event.preventDefault();
    start();
  });
  const list = elementById('history', HTMLSelectElement);
  list.addEventListener('change', () => {
    if (list.value !== '') setEditorText(list.value);
    list.value = '';
  });
  showHistory();
};

// The Backup tab. A restore replaces the whole database, so the user confirms by typing the host.
import { request } from './api.js';
import { announce, asListener, element, elementById, errorLine } from './elements.js';
import { kindOfFile, may, resultsView } from './present.js';

const headerBytes = 16;

/** A timestamp for file names, without colons, which some file systems reject. */
const timestamp = () => new Date().toISOString().slice(0, 19).replaceAll(/[-:]/g, '');

/** @param {readonly string[]} permissions */
const showBackup = (permissions) => {
  const container = elementById('backup-links', HTMLElement);
  if (!may(permissions, 'backup')) {
    container.replaceChildren(
      errorLine('You may not take a backup: it requires the permission backup.'),
    );
    return;
  }
  /**
   * @param {string} text
   * @param {string} query
   * @param {string} extension
   */
  const link = (text, query, extension) => {
    const anchor = element('a', { href: `/db/backup${query}` }, text);
    anchor.addEventListener('click', () => {
      anchor.download = `stockade-${timestamp()}.${extension}`;
    });
    return element('li', {}, anchor);
  };
  container.replaceChildren(
    element(
      'ul',
      {},
      link('SQLite file', '', 'sqlite'),
      link('SQLite file, gzip-compressed', '?compress', 'sqlite.gz'),
      link('SQL dump', '?fmt=sql', 'sql'),
    ),
  );
};

/** @param {File} file */
const describe = async (file) => {
  const header = new Uint8Array(await file.slice(0, headerBytes).arrayBuffer());
  const size = `${file.size.toLocaleString('en')} bytes`;
  return kindOfFile(header) === 'database'
    ? `A database file of ${size}: it replaces the whole database on every node. The current data will be lost.`
    : `Not a database file (${size}): it is run as SQL on the current database.`;
};

/** @param {File} file */
const load = async (file) => {
  announce(`sending ${file.name} …`);
  const type = 'application/octet-stream';
  const response = await request('/db/load?timings', { method: 'POST', body: file, type });
  const { views, fault, time } = resultsView(response);
  const errors = views.flatMap((view) => (view.kind === 'error' ? [view.text] : []));
  const reason = [fault, ...errors].filter(Boolean).join(' ');
  const message =
    reason === '' ? `${file.name} was loaded, ${time}` : `${file.name} was not loaded. ${reason}`;
  announce(message);
  const outcome = elementById('restore-outcome', HTMLElement);
  outcome.replaceChildren(
    reason === '' ? element('p', { class: 'good' }, message) : errorLine(message),
  );
};

/** @param {readonly string[]} permissions */
const initRestore = (permissions) => {
  const notice = elementById('restore-words', HTMLElement);
  if (!may(permissions, 'load')) {
    elementById('restore-controls', HTMLElement).hidden = true;
    notice.replaceChildren(errorLine('You may not restore: it requires the permission load.'));
    return;
  }
  const fileInput = elementById('restore-file', HTMLInputElement);
  const confirmationInput = elementById('restore-confirmation', HTMLInputElement);
  const restoreButton = elementById('restore', HTMLButtonElement);
  const { host } = location;
  elementById('restore-host', HTMLElement).textContent = host;
  const file = () => fileInput.files?.[0];
  const updateButton = () => {
    restoreButton.disabled = confirmationInput.value !== host || file() === undefined;
  };
  confirmationInput.addEventListener('input', updateButton);
  const describeFile = asListener(async () => {
    confirmationInput.value = '';
    updateButton();
    const selectedFile = file();
    notice.textContent = selectedFile === undefined ? '' : await describe(selectedFile);
  });
  const restore = asListener(async () => {
    const selectedFile = file();
    if (selectedFile === undefined || confirmationInput.value !== host) return;
    // Require a new confirmation for each restore.
    confirmationInput.value = '';
    updateButton();
    await load(selectedFile);
  });
  fileInput.addEventListener('change', describeFile);
  restoreButton.addEventListener('click', restore);
  updateButton();
};

/**
 * Initializes the tab.
 *
 * @param {readonly string[]} permissions
 */
export const initBackupTab = (permissions) => {
  showBackup(permissions);
  initRestore(permissions);
};

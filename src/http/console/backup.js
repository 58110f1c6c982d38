// The Backup tab. A restore replaces the whole database, so the user confirms by typing the host.
import { request } from './api.js';
import { announce, asListener, element, faultLine, part } from './elements.js';
import { kindOfFile, may, resultsView } from './present.js';

const startBytes = 16;

/** A timestamp for file names, without colons, which some file systems reject. */
const timestamp = () => new Date().toISOString().slice(0, 19).replaceAll(/[-:]/g, '');

/** @param {readonly string[]} permissions */
const showBackup = (permissions) => {
  const place = part('backup-links', HTMLElement);
  if (!may(permissions, 'backup')) {
    place.replaceChildren(
      faultLine('You may not take a backup: it requires the permission backup.'),
    );
    return;
  }
  /**
   * @param {string} text
   * @param {string} query
   * @param {string} ending
   */
  const link = (text, query, ending) => {
    const created = element('a', { href: `/db/backup${query}` }, text);
    created.addEventListener('click', () => {
      created.download = `stockade-${timestamp()}.${ending}`;
    });
    return element('li', {}, created);
  };
  place.replaceChildren(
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
  const start = new Uint8Array(await file.slice(0, startBytes).arrayBuffer());
  const size = `${file.size.toLocaleString('en')} bytes`;
  return kindOfFile(start) === 'database'
    ? `A database file of ${size}: it replaces the whole database on every node. The current data will be lost.`
    : `Not a database file (${size}): it is run as SQL on the current database.`;
};

/** @param {File} file */
const load = async (file) => {
  announce(`sending ${file.name} …`);
  const type = 'application/octet-stream';
  const response = await request('/db/load?timings', { method: 'POST', body: file, type });
  const { views, fault, time } = resultsView(response);
  const failed = views.flatMap((view) => (view.kind === 'error' ? [view.text] : []));
  const reason = [fault, ...failed].filter(Boolean).join(' ');
  const message =
    reason === '' ? `${file.name} was loaded, ${time}` : `${file.name} was not loaded. ${reason}`;
  announce(message);
  const outcome = part('restore-outcome', HTMLElement);
  outcome.replaceChildren(
    reason === '' ? element('p', { class: 'good' }, message) : faultLine(message),
  );
};

/** @param {readonly string[]} permissions */
const openRestore = (permissions) => {
  const notice = part('restore-words', HTMLElement);
  if (!may(permissions, 'load')) {
    part('restore-controls', HTMLElement).hidden = true;
    notice.replaceChildren(faultLine('You may not restore: it requires the permission load.'));
    return;
  }
  const chosen = part('restore-file', HTMLInputElement);
  const typed = part('restore-confirmation', HTMLInputElement);
  const restoreButton = part('restore', HTMLButtonElement);
  const { host } = location;
  part('restore-host', HTMLElement).textContent = host;
  const file = () => chosen.files?.[0];
  const updateButton = () => {
    restoreButton.disabled = typed.value !== host || file() === undefined;
  };
  typed.addEventListener('input', updateButton);
  const describeFile = asListener(async () => {
    typed.value = '';
    updateButton();
    const given = file();
    notice.textContent = given === undefined ? '' : await describe(given);
  });
  const restore = asListener(async () => {
    const given = file();
    if (given === undefined || typed.value !== host) return;
    // Require a new confirmation for each restore.
    typed.value = '';
    updateButton();
    await load(given);
  });
  chosen.addEventListener('change', describeFile);
  restoreButton.addEventListener('click', restore);
  updateButton();
};

/**
 * Initializes the tab.
 *
 * @param {readonly string[]} permissions
 */
export const openBackup = (permissions) => {
  showBackup(permissions);
  openRestore(permissions);
};

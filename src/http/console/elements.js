// DOM helpers. All content is inserted as elements or text nodes, so data from the server is never
// parsed as HTML.

/**
 * @typedef {Node | string} Content
 * @typedef {'type' | 'href' | 'download' | 'rel' | 'target' | 'title' | 'scope'} AttributeName
 * @typedef {Partial<Record<AttributeName | 'class', string>>} Attributes
 */

/**
 * Creates an element.
 *
 * @template {keyof HTMLElementTagNameMap} Name
 * @param {Name} name
 * @param {Attributes} attributes
 * @param {...Content} contents strings become text nodes
 * @returns {HTMLElementTagNameMap[Name]}
 */
export const element = (name, attributes = {}, ...contents) => {
  const created = document.createElement(name);
  for (const [key, value] of Object.entries(attributes)) {
    created.setAttribute(key, value);
  }
  created.append(...contents);
  return created;
};

/**
 * Creates a horizontally scrollable table.
 *
 * @param {readonly string[]} headings
 * @param {readonly (readonly (Content | undefined)[])[]} rows
 * @returns {HTMLElement}
 */
export const table = (headings, rows) => {
  const head = headings.map((heading) => element('th', { scope: 'col' }, heading));
  const body = rows.map((row) =>
    element('tr', {}, ...row.map((content) => element('td', {}, content ?? ''))),
  );
  const created = element(
    'table',
    {},
    element('thead', {}, element('tr', {}, ...head)),
    element('tbody', {}, ...body),
  );
  const frame = element('div', { class: 'wide' }, created);
  // Allows scrolling with the keyboard.
  frame.tabIndex = 0;
  return frame;
};

/**
 * Creates an error message.
 *
 * @param {string} text
 * @returns {HTMLElement}
 */
export const faultLine = (text) => element('p', { class: 'fault' }, text);

/**
 * Finds an element by id, and throws if it is missing or has another type.
 *
 * @template {HTMLElement} Kind
 * @param {string} id
 * @param {new () => Kind} kind
 * @returns {Kind}
 */
export const part = (id, kind) => {
  const found = document.getElementById(id);
  if (!(found instanceof kind)) throw new Error(`the page has no ${id}`);
  return found;
};

/**
 * Sets the status line, which screen readers also announce.
 *
 * @param {string} text
 */
export const announce = (text) => {
  part('announcement', HTMLElement).textContent = text;
};

/**
 * Wraps asynchronous work as an event listener that shows errors in the status line.
 *
 * @param {() => void | Promise<void>} work
 * @returns {() => void}
 */
export const asListener = (work) => () => {
  const showError = (/** @type {unknown} */ error) => {
    announce(`Error: ${error instanceof Error ? error.message : 'unknown cause'}`);
  };
  Promise.resolve().then(work).catch(showError);
};

/**
 * Runs `work` on a click, and disables the button until it ends.
 *
 * @param {HTMLButtonElement} pressed
 * @param {() => void | Promise<void>} work
 */
export const onPress = (pressed, work) => {
  const once = async () => {
    pressed.disabled = true;
    try {
      await work();
    } finally {
      pressed.disabled = false;
    }
  };
  pressed.addEventListener('click', asListener(once));
};

/**
 * Creates a button that runs `work`.
 *
 * @param {string} text
 * @param {() => void | Promise<void>} work
 * @returns {HTMLButtonElement}
 */
export const button = (text, work) => {
  const created = element('button', { type: 'button' }, text);
  onPress(created, work);
  return created;
};

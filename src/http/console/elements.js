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
  const node = document.createElement(name);
  for (const [key, value] of Object.entries(attributes)) {
    node.setAttribute(key, value);
  }
  node.append(...contents);
  return node;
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
  const node = element(
    'table',
    {},
    element('thead', {}, element('tr', {}, ...head)),
    element('tbody', {}, ...body),
  );
  const frame = element('div', { class: 'wide' }, node);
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
export const errorLine = (text) => element('p', { class: 'fault' }, text);

/**
 * Finds an element by id, and throws if it is missing or has another type.
 *
 * @template {HTMLElement} Kind
 * @param {string} id
 * @param {new () => Kind} kind
 * @returns {Kind}
 */
export const elementById = (id, kind) => {
  const node = document.getElementById(id);
  if (!(node instanceof kind)) throw new Error(`the page has no ${id}`);
  return node;
};

/**
 * Sets the status line, which screen readers also announce.
 *
 * @param {string} text
 */
export const announce = (text) => {
  elementById('announcement', HTMLElement).textContent = text;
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
 * @param {HTMLButtonElement} target
 * @param {() => void | Promise<void>} work
 */
export const onClick = (target, work) => {
  const handleClick = async () => {
    target.disabled = true;
    try {
      await work();
    } finally {
      target.disabled = false;
    }
  };
  target.addEventListener('click', asListener(handleClick));
};

/**
 * Creates a button that runs `work`.
 *
 * @param {string} text
 * @param {() => void | Promise<void>} work
 * @returns {HTMLButtonElement}
 */
export const button = (text, work) => {
  const node = element('button', { type: 'button' }, text);
  onClick(node, work);
  return node;
};

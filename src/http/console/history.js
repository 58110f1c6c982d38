// The statement history. It holds only SQL text, in session storage, until the tab is closed.

const storageKey = 'stockade-history';
/** The oldest texts are dropped first. */
const textsMax = 50;
/** Longer texts are bulk loads and are not kept. */
const charactersMax = 20_000;

/**
 * The texts, newest first.
 *
 * @param {Pick<Storage, 'getItem'>} storage
 * @returns {string[]}
 */
export const readHistory = (storage) => {
  try {
    const texts = JSON.parse(storage.getItem(storageKey) ?? '[]');
    return Array.isArray(texts) ? texts.filter((text) => typeof text === 'string') : [];
  } catch {
    return [];
  }
};

/**
 * Adds a text, or moves it to the top.
 *
 * @param {Pick<Storage, 'getItem' | 'setItem'>} storage
 * @param {string} text
 */
export const addToHistory = (storage, text) => {
  if (text.length > charactersMax) return;
  const others = readHistory(storage).filter((other) => other !== text);
  try {
    storage.setItem(storageKey, JSON.stringify([text, ...others].slice(0, textsMax)));
  } catch {
    // The storage is full or disabled. The history is optional.
  }
};

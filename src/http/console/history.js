// The statement history. It holds only SQL text, in session storage, until the tab is closed.

const key = 'stockade-history';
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
export const historyIn = (storage) => {
  try {
    const kept = JSON.parse(storage.getItem(key) ?? '[]');
    return Array.isArray(kept) ? kept.filter((text) => typeof text === 'string') : [];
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
export const remember = (storage, text) => {
  if (text.length > charactersMax) return;
  const others = historyIn(storage).filter((other) => other !== text);
  try {
    storage.setItem(key, JSON.stringify([text, ...others].slice(0, textsMax)));
  } catch {
    // The storage is full or disabled. The history is optional.
  }
};

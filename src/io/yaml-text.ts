// YAML 1.2 for settings, without aliases (which allow expansion attacks), custom tags or multiple
// documents.
import { load, YAMLException } from 'js-yaml';

/** Matches a document with only whitespace and comments. */
const emptyText = /^\uFEFF?(?:[ \t\r\n]|#[^\r\n]*(?:[\r\n]|$))*$/;

/** Returns null for an empty document. @throws Error with the reason and the line */
export const parseYaml = (text: string): unknown => {
  if (emptyText.test(text)) return null;
  try {
    return load(text, { maxAliases: 0 });
  } catch (error) {
    if (!(error instanceof YAMLException)) throw error;
    const { reason, mark } = error;
    throw new Error(mark === undefined ? reason : `${reason} (line ${mark.line + 1})`);
  }
};

// YAML 1.2 for settings, without aliases (which allow expansion attacks), custom tags or multiple
// documents.
import { dump, load, YAMLException } from 'js-yaml';

/** Matches a document with only whitespace and comments. */
const emptyText = /^(?:[ \t\r\n]|#[^\r\n]*(?:[\r\n]|$))*$/;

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

type Mapping = Record<string, unknown>;

/**
 * Sets values in a document by their dotted keys, which must be trusted. Of its comments, only
 * those at the top are kept.
 */
export const withYamlValues = (text: string, values: ReadonlyMap<string, unknown>): string => {
  if (values.size === 0) return text;
  const document = parseYaml(text) as Mapping;
  for (const [key, value] of values) {
    const sections = key.split('.');
    const name = sections.pop() ?? key;
    let mapping = document;
    for (const section of sections) {
      mapping[section] ??= {};
      mapping = mapping[section] as Mapping;
    }
    mapping[name] = value;
  }
  const [header = ''] = /^(?:#.*\n)*/.exec(text) ?? [];
  return header + dump(document);
};

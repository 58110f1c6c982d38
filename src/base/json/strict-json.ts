// Checks the syntax of JSON more strictly than JSON.parse: duplicate keys and excessive nesting are
// errors. Errors have a line number and never quote a value, which may be a secret. It is slow, so
// it is used only for files and uncommon request bodies.
import { printParseErrorCode, visit } from 'jsonc-parser';

/** Where a value starts, counted from line 1, and the same for its members or items. */
export interface Outline {
  readonly line: number;
  /** By key or array index. */
  readonly children?: ReadonlyMap<string, Outline>;
}

/** The outline of valid JSON, or the first error. */
export type StrictJson =
  | { readonly kind: 'valid'; readonly outline: Outline }
  | { readonly kind: 'fault'; readonly line: number; readonly reason: string };

const invalidString = 'a string contains a control character or an invalid escape';

const reasons: Partial<Record<ReturnType<typeof printParseErrorCode>, string>> = {
  PropertyNameExpected: 'a key in double quotes is missing',
  ColonExpected: 'a colon is missing after a key',
  CommaExpected: 'a comma is missing',
  CloseBraceExpected: 'a comma or } is missing',
  CloseBracketExpected: 'a comma or ] is missing',
  InvalidCommentToken: 'JSON has no comments; remove this one',
  UnexpectedEndOfComment: 'JSON has no comments; remove this one',
  UnexpectedEndOfString: 'unterminated string',
  InvalidSymbol: 'a value is missing, or text is not in double quotes',
  ValueExpected: 'a value is missing',
  InvalidUnicode: invalidString,
  InvalidEscapeCharacter: invalidString,
  InvalidCharacter: invalidString,
};

/** Ends the parser, which would go on after an error. */
class Fault extends Error {
  readonly line: number;

  constructor(lineIndex: number, reason: string) {
    super(reason);
    this.line = lineIndex + 1;
  }
}

/**
 * Checks that `text` is exactly one JSON value.
 *
 * @param depthMax how many arrays and objects may be open at once
 */
export const checkStrictJson = (text: string, depthMax: number): StrictJson => {
  const top = new Map<string, Outline>();
  const open = [top];
  let key: string | undefined;
  const add = (outline: Outline): void => {
    const parent = open.at(-1) ?? top;
    parent.set(key ?? String(parent.size), outline);
    key = undefined;
  };
  const begin = (_offset: number, _length: number, line: number): void => {
    if (open.length > depthMax) throw new Fault(line, `nested deeper than ${depthMax}`);
    const children = new Map<string, Outline>();
    add({ line: line + 1, children });
    open.push(children);
  };
  const visitor: Parameters<typeof visit>[1] = {
    onObjectBegin: begin,
    onArrayBegin: begin,
    onObjectEnd: () => open.pop(),
    onArrayEnd: () => open.pop(),
    onLiteralValue: (_value, _offset, _length, line) => add({ line: line + 1 }),
    onObjectProperty: (name, _offset, _length, line) => {
      if (open.at(-1)?.has(name))
        throw new Fault(line, `the key ${JSON.stringify(name)} is given twice`);
      key = name;
    },
    onError: (code, offset, _length, line) => {
      const next = text.charAt(offset);
      if (/[\]}]/.test(next) && text.slice(0, offset).trimEnd().endsWith(','))
        throw new Fault(line, `trailing comma before ${next}`);
      if (open.length === 1 && top.size > 0 && /[^#/]/.test(next))
        throw new Fault(line, 'unexpected text after the value');
      const name = next === '#' ? 'InvalidCommentToken' : printParseErrorCode(code);
      throw new Fault(line, reasons[name] ?? 'a number is invalid');
    },
  };
  try {
    visit(text, visitor, { disallowComments: true });
    return { kind: 'valid', outline: top.get('0') ?? { line: 1 } };
  } catch (error) {
    if (!(error instanceof Fault)) throw error;
    return { kind: 'fault', line: error.line, reason: error.message };
  }
};

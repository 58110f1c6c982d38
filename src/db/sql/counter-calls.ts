// Finds a call of last_insert_rowid() or changes() that no earlier statement has given a value.
// Each request, transaction or stream is a connection of its own, so a client that means the write
// of another one would silently get 0.

import { Pace, type Sliced } from '#base/sliced.ts';
import { tableQueryOf } from './schema-rules.ts';
import { endsStatement } from './statement-text.ts';
import { itemsOfToken, keywordOf, nameOf, type Token, tokensIn } from './tokenizer.ts';

/** What has run on a connection. `change` gives changes() a value, and `insert` both functions. */
export type Written = 'none' | 'change' | 'insert';

/** What has run after one more statement with this verb. */
export const writtenAfter = (before: Written, verb: string): Written => {
  if (before === 'insert' || verb === 'INSERT' || verb === 'REPLACE') return 'insert';
  return verb === 'UPDATE' || verb === 'DELETE' ? 'change' : before;
};

/** A cheap test without false negatives. A comment may stand before the parenthesis. */
export const mayCallCounters = (text: string): boolean =>
  /(?:last_insert_rowid|changes)["`\]]?\s*(?:\(|\/\*|--)/i.test(text);

/** Precedes the value that a stream has written into a call. See http/hrana/counters.ts. */
export const streamMarker = '/*stream*/';

/** Which counters a text brings along from its stream. */
export const carriedIn = (text: string): Written => {
  if (text.includes(`iif(${streamMarker}last_insert_rowid()`)) return 'insert';
  return text.includes(`iif(${streamMarker}`) ? 'change' : 'none';
};

/** A call without a value. */
export interface UnsetCounter {
  /** The position of its text. */
  readonly at: number;
  readonly message: string;
}

const noRowid =
  'last_insert_rowid() needs an earlier INSERT of the same request, transaction or stream; send both together, or use RETURNING or the ID in the result of the INSERT';
const noChanges =
  'changes() needs an earlier write of the same request, transaction or stream; send both together, or use the count in the result of the write';

/** The first such call in texts that run in this order. */
export function* findUnsetCounter(
  texts: Iterable<string>,
  before: Written,
): Sliced<UnsetCounter | undefined> {
  let written = before;
  const pace = new Pace();
  let at = -1;
  for (const text of texts) {
    at += 1;
    if (written === 'insert') return undefined;
    for (const statement of outlinesOf(text, pace)) {
      if (statement === undefined) yield;
      else if (statement.calls.has('last_insert_rowid')) return { at, message: noRowid };
      else if (written === 'none' && statement.calls.has('changes'))
        return { at, message: noChanges };
      else written = writtenAfter(written, statement.verb);
      if (written === 'insert') return undefined;
    }
  }
  return undefined;
}

/** As in `CREATE TEMP TABLE IF NOT EXISTS temp.name AS`. */
export const headTokensMax = 10;

const dataVerb = /^(?:SELECT|VALUES|INSERT|REPLACE|UPDATE|DELETE)$/;

/** Whether a statement that begins with these tokens is a query or a change of rows. */
export const isDataHead = (text: string, [first]: readonly Token[]): boolean => {
  const keyword = keywordOf(text, first);
  return keyword === 'WITH' || dataVerb.test(keyword);
};

/** Whether it makes its calls now. Other DDL than CREATE TABLE AS only stores them. */
export const makesCalls = (text: string, head: readonly Token[]): boolean =>
  isDataHead(text, head) || tableQueryOf({ text, tokens: head }) !== undefined;

interface Outline {
  /** Empty unless it is a query or a change of rows. */
  readonly verb: string;
  /** Those of the two functions that it calls. */
  readonly calls: ReadonlySet<string>;
}

/** Yields undefined where the work may pause. A statement can have millions of tokens. */
function* outlinesOf(text: string, pace: Pace): Generator<Outline | undefined> {
  // The head of the statement, and its last three tokens.
  let tokens: Token[] = [];
  let calls = new Set<string>();
  let verb = '';
  let depth = 0;
  const outline = (): Outline => {
    const head = tokens.slice(0, headTokensMax);
    return {
      verb: isDataHead(text, head) ? verb : '',
      calls: makesCalls(text, head) ? calls : new Set(),
    };
  };
  for (const token of tokensIn(text)) {
    if (pace.isDue(itemsOfToken(token))) yield undefined;
    if (tokens.push(token) > headTokensMax + 3) tokens.splice(headTokensMax, 1);
    if (token.kind === 'open') depth += 1;
    else if (token.kind === 'close') {
      depth -= 1;
      const name = tokens.at(-2)?.kind === 'open' ? nameOf(text, tokens.at(-3)) : '';
      if (name === 'last_insert_rowid' || name === 'changes') calls.add(name);
    } else if (verb === '' && depth === 0 && dataVerb.test(keywordOf(text, token))) {
      verb = keywordOf(text, token);
    } else if (endsStatement(text, tokens, 0, tokens.length - 1)) {
      yield outline();
      [tokens, calls, verb, depth] = [[], new Set(), '', 0];
    }
  }
  yield outline();
}

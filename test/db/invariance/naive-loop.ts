// A naive state machine that runs each batch in one transaction. Its divergence shows that the test
// can fail, and that the real writer's rules are needed.

import { defineDeterministicFunctions } from '#db/determinism/deterministic-functions.ts';
import { bindParameters } from '#db/sqlite/bind-parameters.ts';
import { type Engine, openEngine, sqlErrorFrom } from '#db/sqlite/connection.ts';
import { TextCache } from '#db/sqlite/text-cache.ts';
import { parseCommand } from '#db/writer/parsed-command.ts';
import { decodeCommand } from '#protocol/command-codec.ts';
import { decodeProposal } from '#protocol/proposal.ts';
import type { AuthorizedLog } from './authorized-log.ts';
import { contentOn } from './database-content.ts';

const attempt = (work: () => void): void => {
  try {
    work();
  } catch (thrown) {
    if (sqlErrorFrom(thrown) === undefined) throw thrown;
  }
};

const endTransaction = (engine: Engine): void => {
  attempt(() => engine.execute('COMMIT'));
  attempt(() => engine.execute('ROLLBACK'));
};

/** Applies the log in batches that end at these indexes, and returns the content. */
export const applyNaively = (
  { entries, foreignKeys }: AuthorizedLog,
  ends: ReadonlySet<number>,
): string => {
  const engine = openEngine(':memory:', { readonly: false, busyTimeoutMs: 0 });
  const functions = defineDeterministicFunctions(engine);
  engine.execute(`PRAGMA foreign_keys = ${foreignKeys ? 'ON' : 'OFF'}`);
  engine.execute('PRAGMA recursive_triggers = OFF');
  const texts = new TextCache(engine);
  for (const { index, data } of entries) {
    if (!engine.inTransaction) engine.execute('BEGIN');
    const { timeMs, seed, command } = decodeProposal(data);
    const { statements } = parseCommand(decodeCommand(command), texts);
    functions.startEntry(timeMs, seed);
    for (const { cached, at, element, parameterOffset, number } of statements) {
      const parsed = cached.statements[at];
      if (parsed === undefined || parsed.refusal !== undefined) continue;
      functions.startStatement(number);
      attempt(() => {
        const bound = bindParameters(parsed, element, parameterOffset);
        if (bound.kind === 'error') return;
        const prepared = texts.prepare(cached, at).statement;
        if (prepared.returnsRows) prepared.all(bound.bindings, true);
        else prepared.run(bound.bindings);
      });
    }
    if (ends.has(index)) endTransaction(engine);
  }
  endTransaction(engine);
  const content = contentOn(engine);
  functions[Symbol.dispose]();
  engine.close();
  return content;
};

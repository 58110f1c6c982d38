// Says what deleting some rows will do, and deletes all of them or none if the user agrees.
import { useState } from 'preact/hooks';
import { runEdit } from '#console/api/edit.ts';
import { queryWith } from '#console/api/hrana.ts';
import { mayReadSchema } from '#console/api/session.ts';
import {
  type DeleteEffect,
  followedRowsMax,
  readDeleteEffects,
} from '#console/sql/delete-effects.ts';
import { countSql, deleteSql, rowsConditionOf, type Table } from '#console/sql/table.ts';
import { abbreviateLiterals, type Value } from '#console/sql/values.ts';
import { Code, type Message, Notice, Question, Spinner } from '#console/widgets/basics.tsx';
import { formatCount, plural } from '#console/widgets/format.ts';
import { messageOf, useLoad } from '#console/widgets/load.ts';
import { leave, useWork } from '#console/widgets/work.tsx';

/** The other actions refuse the delete. */
const verbsByAction = new Map([
  ['CASCADE', 'Also deletes'],
  ['SET NULL', 'Sets the reference to NULL in'],
  ['SET DEFAULT', 'Sets the reference to its default in'],
]);

const describeRows = ({ rows, table }: DeleteEffect): string =>
  `${plural(rows, 'row')} of ${table}`;

/** Undefined if nothing was deleted because the prediction no longer holds. */
const runDelete = async (
  table: Table,
  rows: readonly (readonly Value[])[],
  prediction = 'true',
): Promise<Message | undefined> => {
  const count = `(${countSql(table.name, [rowsConditionOf(table, rows)], false)})`;
  try {
    const outcome = await runEdit([
      { name: 'present', holds: `${count} = ${rows.length}` },
      { name: 'predicted', holds: prediction },
      deleteSql(table, rows),
      // The statement's own count would miss a selected row that a cascade has deleted first.
      { name: 'gone', holds: `${count} = 0` },
    ]);
    if (outcome === 'predicted') return undefined;
    if (outcome === 'applied')
      return { tone: 'good', text: `Deleted ${plural(rows.length, 'row')}.` };
    const trigger = outcome === 'gone' && table.mayHaveTriggers ? ', or a trigger has kept it' : '';
    const text = `Nothing was deleted. A selected row has been changed or deleted meanwhile${trigger}.`;
    return { tone: 'warn', text };
  } catch (error) {
    return { tone: 'bad', text: messageOf(error) };
  }
};

export const DeleteQuestion = (props: {
  readonly table: Table;
  /** As `selectSql` returns them. */
  readonly rows: readonly (readonly Value[])[];
  readonly onDone: (outcome: Message) => void;
  readonly onClose: () => void;
}) => {
  const { table, rows } = props;
  const [isBusy, setBusy] = useState(false);
  const [repeats, setRepeats] = useState(0);
  useWork(isBusy && 'The delete goes on, and you may not see whether it succeeds.');
  const sql = deleteSql(table, rows);
  const loaded = useLoad(
    async (signal) => {
      if (!mayReadSchema()) throw new Error('your table rules hide the schema.');
      const condition = rowsConditionOf(table, rows);
      return { ...(await readDeleteEffects(queryWith(signal), table.name, condition)), repeats };
    },
    [sql, repeats],
  );
  const { error, isLoading } = loaded;
  const value = loaded.value?.repeats === repeats ? loaded.value : undefined;
  const { effects = [], triggers = [], isComplete = false } = value ?? {};
  const changes = effects.filter(({ action }) => verbsByAction.has(action));
  const obstacles = effects.filter(({ action }) => !verbsByAction.has(action));
  // Otherwise a trigger, or a cascade that was not followed, may remove the obstacles.
  const isCertain = isComplete && triggers.length === 0;

  const confirm = async (): Promise<void> => {
    setBusy(true);
    const outcome = await runDelete(table, rows, value?.stillHolds);
    if (outcome !== undefined) return props.onDone(outcome);
    setRepeats(repeats + 1);
    setBusy(false);
  };

  return (
    <Question
      title={`Delete ${plural(rows.length, 'row')} of ${table.name}?`}
      action={rows.length === 1 ? 'Delete row' : `Delete ${rows.length} rows`}
      isDisabled={
        isLoading || (value ?? error) === undefined || (isCertain && obstacles.length > 0)
      }
      isBusy={isBusy}
      onConfirm={() => void confirm()}
      onClose={() => leave({ from: 'page', proceed: props.onClose })}
    >
      {repeats > 0 && (
        <Notice tone="warn">
          Nothing was deleted, because the effects on other rows have changed meanwhile. Check them
          again.
        </Notice>
      )}
      <p>
        This cannot be undone. {isCertain && effects.length === 0 && 'No other row is affected.'}
      </p>
      <Code>{abbreviateLiterals(sql)}</Code>
      {isLoading && <Spinner />}
      {changes.length > 0 && (
        <Notice tone="warn">
          {changes.map((effect, at) => (
            <p key={at}>
              {verbsByAction.get(effect.action)} <b>{describeRows(effect)}</b>.
            </p>
          ))}
        </Notice>
      )}
      {obstacles.length > 0 && (
        <Notice>
          References from <b>{obstacles.map(describeRows).join(' and ')}</b> prevent this. Delete or
          change those rows first.
        </Notice>
      )}
      {value && !isComplete && (
        <Notice tone="warn">
          Counting stopped at {formatCount(followedRowsMax)} rows. More rows and tables may be
          affected.
        </Notice>
      )}
      {triggers.length > 0 && (
        <Notice tone="warn">These triggers may change more: {triggers.join(', ')}.</Notice>
      )}
      {error && (
        <Notice tone="warn">
          Foreign keys and triggers may delete or change other rows. These could not be counted:{' '}
          {error}
        </Notice>
      )}
    </Question>
  );
};

// Says what deleting some rows will do, and deletes them in one statement if the user agrees.
import { useState } from 'preact/hooks';
import { queryWith } from '#console/api/hrana.ts';
import { mayReadSchema } from '#console/api/session.ts';
import { runEdit } from '#console/api/stream.ts';
import {
  type DeleteEffect,
  followedRowsMax,
  readDeleteEffects,
} from '#console/sql/delete-effects.ts';
import { deleteSql, rowsConditionOf, type Table } from '#console/sql/table.ts';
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

const runDelete = async (sql: string, selected: number): Promise<Message> => {
  try {
    const changes = await runEdit(sql);
    if (changes === selected) return { tone: 'good', text: `Deleted ${plural(changes, 'row')}.` };
    return {
      tone: 'warn',
      text: `Deleted ${changes} of ${plural(selected, 'row')}. The rest had changed or were already gone, perhaps through a cascade.`,
    };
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
  useWork(isBusy && 'The delete goes on, and you may not see whether it succeeds.');
  const sql = deleteSql(table, rows);
  const { value, error, isLoading } = useLoad(
    async (signal) => {
      if (!mayReadSchema()) throw new Error('your table rules hide the schema.');
      return await readDeleteEffects(queryWith(signal), table.name, rowsConditionOf(table, rows));
    },
    [sql],
  );
  const { effects = [], triggers = [], isComplete = false } = value ?? {};
  const changes = effects.filter(({ action }) => verbsByAction.has(action));
  const obstacles = effects.filter(({ action }) => !verbsByAction.has(action));
  // Otherwise a trigger, or a cascade that was not followed, may remove the obstacles.
  const isCertain = isComplete && triggers.length === 0;

  const confirm = async (): Promise<void> => {
    setBusy(true);
    props.onDone(await runDelete(sql, rows.length));
  };

  return (
    <Question
      title={`Delete ${plural(rows.length, 'row')} of ${table.name}?`}
      action={rows.length === 1 ? 'Delete row' : `Delete ${rows.length} rows`}
      isDisabled={isLoading || (isCertain && obstacles.length > 0)}
      isBusy={isBusy}
      onConfirm={() => void confirm()}
      onClose={() => leave({ from: 'page', proceed: props.onClose })}
    >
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

// Shows, edits or inserts one row. The statement that it shows is the one that it runs.
import { useEffect, useRef, useState } from 'preact/hooks';
import { runEdit } from '#console/api/edit.ts';
import type { ForeignKey } from '#console/sql/foreign-keys.ts';
import {
  type Changes,
  type Column,
  damagedBytesOf,
  hasDamagedText,
  insertSql,
  type Table,
  updateSql,
  usualClassOf,
} from '#console/sql/table.ts';
import {
  abbreviateLiterals,
  editedText,
  literalOf,
  type StorageClass,
  storageClasses,
  storageClassOf,
  textOf,
  type Value,
  valueFrom,
  withLineFeeds,
} from '#console/sql/values.ts';
import { Button, Notice, Panel } from '#console/widgets/basics.tsx';
import { messageOf } from '#console/widgets/load.ts';
import { leave, useWork } from '#console/widgets/work.tsx';
import { RelatedRows } from './related-rows.tsx';

/** What a form holds for a column. `default` leaves it out of a new row. */
interface Draft {
  readonly kind: StorageClass | 'default';
  readonly text: string;
}

interface RowPanelProps {
  readonly table: Table;
  readonly foreignKeys: readonly ForeignKey[];
  /** As `selectSql` returns it; undefined for a new row. */
  readonly row: readonly Value[] | undefined;
  readonly focusedColumn: number;
  readonly mayEdit: boolean;
  readonly onDelete: (row: readonly Value[]) => void;
  readonly onChanged: () => void;
  readonly onClose: () => void;
}

const draftOf = (value: Value | undefined): Draft =>
  value === undefined
    ? { kind: 'default', text: '' }
    : { kind: storageClassOf(value), text: textOf(value) };

/** The drafts that differ from the row, and the problems of those that are invalid. */
const parseDrafts = ({ table, row }: RowPanelProps, drafts: ReadonlyMap<string, Draft>) => {
  const changes = new Map<string, Value>();
  const problems = new Map<string, string>();
  for (const [at, { name }] of table.columns.entries()) {
    const draft = drafts.get(name);
    if (draft === undefined || draft.kind === 'default') continue;
    try {
      const value = valueFrom(draft.kind, draft.text);
      if (row !== undefined && literalOf(value) === literalOf(row[at] ?? null)) continue;
      if (row !== undefined && hasDamagedText(value) && damagedBytesOf(table, row, at))
        problems.set(name, 'Replace each \ufffd, which stands for bytes that are not UTF-8.');
      else changes.set(name, value);
    } catch (error) {
      problems.set(name, messageOf(error));
    }
  }
  return { changes, problems };
};

const rowIsGone =
  'Nothing was changed. The row may have been changed or deleted meanwhile, or a trigger has skipped it; open it again.';
const rowIsSkipped =
  'Nothing was inserted. Another row may have the same unique value, or a trigger has skipped it.';

/** The tables whose references follow an edit of these columns. */
const tablesChangedBy = ({ table, foreignKeys }: RowPanelProps, changes: Changes): string[] => {
  const keys = foreignKeys.filter(
    ({ parent, to, onUpdate }) =>
      parent === table.name &&
      /^(?:CASCADE|SET)/.test(onUpdate) &&
      to.some((name) => changes.has(name)),
  );
  return [...new Set(keys.map(({ child }) => child))];
};

export const RowPanel = (props: RowPanelProps) => {
  const { table, row, mayEdit, onClose } = props;
  const [drafts, setDrafts] = useState<ReadonlyMap<string, Draft>>(new Map());
  const [isBusy, setBusy] = useState(false);
  const [failure, setFailure] = useState('');
  // The edits can then never be saved, so there is nothing to lose.
  const [isRowGone, setRowGone] = useState(false);
  const fields = useRef<HTMLDivElement>(null);
  useEffect(() => fields.current?.querySelectorAll('textarea')[props.focusedColumn]?.focus(), []);

  const { changes, problems } = parseDrafts(props, drafts);
  const statement = (): string | undefined => {
    if (problems.size > 0) return undefined;
    if (row === undefined) return insertSql(table, changes);
    return changes.size > 0 ? updateSql(table, row, changes) : undefined;
  };
  const sql = statement();
  const hasEdits = changes.size + problems.size > 0 && !isRowGone;
  useWork(
    isBusy
      ? 'The row is being saved, and you will not see whether that succeeds.'
      : hasEdits && 'Your edits of this row are not saved.',
  );
  const close = (): void => leave({ from: 'page', proceed: onClose });

  const apply = async (): Promise<void> => {
    if (sql === undefined || isBusy) return;
    setBusy(true);
    setFailure('');
    try {
      // Otherwise a trigger that skips the row would keep its own changes.
      if ((await runEdit([sql, { name: 'skipped', holds: 'changes() = 1' }])) === 'applied')
        onClose();
      else if (row === undefined) setFailure(rowIsSkipped);
      else setRowGone(true);
    } catch (error) {
      setFailure(messageOf(error));
    }
    setBusy(false);
    props.onChanged();
  };

  const followers = row === undefined ? [] : tablesChangedBy(props, changes);
  const verb = row === undefined ? 'Insert' : 'Save';
  return (
    <Panel title={`${row === undefined ? 'New row' : 'Row'} of ${table.name}`} onClose={close}>
      <div ref={fields} class="fields">
        {row && (
          <RelatedRows
            table={table}
            row={row}
            foreignKeys={props.foreignKeys}
            onFollow={() => isBusy || hasEdits || onClose()}
          />
        )}
        {table.columns.map((column, at) => (
          <Field
            key={column.name}
            column={column}
            draft={drafts.get(column.name) ?? draftOf(row?.[at])}
            kinds={row === undefined ? ['default', ...storageClasses] : storageClasses}
            problem={problems.get(column.name)}
            isReadOnly={!mayEdit || isBusy || column.isGenerated}
            onChange={(draft) => setDrafts(new Map(drafts).set(column.name, draft))}
          />
        ))}
      </div>
      {mayEdit && (
        <footer>
          {/* biome-ignore lint/a11y/noNoninteractiveTabindex: the keyboard must be able to scroll it */}
          <pre tabIndex={0}>
            {sql ? (
              abbreviateLiterals(sql)
            ) : (
              <small>The statement appears here before it runs.</small>
            )}
          </pre>
          <Notice tone="warn">
            {followers.length > 0 &&
              `This also changes the rows of ${followers.join(' and ')} that refer to this one.`}
          </Notice>
          <Notice>{isRowGone ? rowIsGone : failure}</Notice>
          <div class="toolbar">
            {row && (
              <Button
                disabled={isBusy}
                onClick={() => leave({ from: 'page', proceed: () => props.onDelete(row) })}
              >
                Delete…
              </Button>
            )}
            <Button
              class="last primary"
              aria-disabled={sql === undefined || isBusy}
              onClick={() => void apply()}
            >
              {verb} row
            </Button>
          </div>
        </footer>
      )}
    </Panel>
  );
};

const Field = (props: {
  readonly column: Column;
  readonly draft: Draft;
  readonly kinds: readonly Draft['kind'][];
  readonly problem: string | undefined;
  readonly isReadOnly: boolean;
  readonly onChange: (draft: Draft) => void;
}) => {
  const { column, draft, kinds, problem, isReadOnly, onChange } = props;
  const hasText = draft.kind !== 'null' && draft.kind !== 'default';
  const kindForText = hasText ? draft.kind : usualClassOf(column);
  const placeholders: Partial<Record<Draft['kind'], string>> = {
    null: 'NULL',
    default: column.defaultSql ?? 'DEFAULT',
    blob: 'hexadecimal',
  };
  return (
    <div class="field">
      <span>
        {column.name} <small>{column.type}</small>
      </span>
      <textarea
        rows={1}
        aria-label={column.name}
        aria-invalid={problem !== undefined}
        spellcheck={false}
        readOnly={isReadOnly}
        placeholder={placeholders[draft.kind] ?? ''}
        value={hasText ? withLineFeeds(draft.text) : ''}
        onInput={({ currentTarget }) =>
          onChange({ kind: kindForText, text: editedText(draft.text, currentTarget.value) })
        }
      />
      <select
        aria-label={`Type of ${column.name}`}
        disabled={isReadOnly}
        value={draft.kind}
        onChange={({ currentTarget }) =>
          onChange({ ...draft, kind: kinds[currentTarget.selectedIndex] ?? 'null' })
        }
      >
        {kinds.map((kind) => (
          <option key={kind}>{kind}</option>
        ))}
      </select>
      {problem && <p role="alert">{problem}</p>}
    </div>
  );
};

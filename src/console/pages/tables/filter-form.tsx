// Adds and removes the filters of a table.
import type { TargetedSubmitEvent } from 'preact';
import { useState } from 'preact/hooks';
import { type Filter, operators } from '#console/sql/filters.ts';
import type { Table } from '#console/sql/table.ts';
import { Button, Icon } from '#console/widgets/basics.tsx';

export const FilterForm = (props: {
  readonly table: Table;
  readonly onAdd: (filter: Filter) => void;
}) => {
  const [column, setColumn] = useState(0);
  const [operator, setOperator] = useState(0);
  const [text, setText] = useState('');
  const needsText = operators[operator]?.startsWith('IS') === false;
  const submit = (event: TargetedSubmitEvent<HTMLFormElement>): void => {
    event.preventDefault();
    props.onAdd({
      column: props.table.columns[column]?.name ?? '',
      operator: operators[operator] ?? 'contains',
      text: needsText ? text : '',
    });
    setText('');
  };
  return (
    <form onSubmit={submit}>
      <select
        aria-label="Column"
        onChange={({ currentTarget }) => setColumn(currentTarget.selectedIndex)}
      >
        {props.table.columns.map(({ name }) => (
          <option key={name}>{name}</option>
        ))}
      </select>
      <select
        aria-label="Operator"
        onChange={({ currentTarget }) => setOperator(currentTarget.selectedIndex)}
      >
        {operators.map((name) => (
          <option key={name}>{name.toLowerCase()}</option>
        ))}
      </select>
      {needsText && (
        <input
          aria-label="Value"
          placeholder="Value"
          value={text}
          onInput={({ currentTarget }) => setText(currentTarget.value)}
        />
      )}
      <Button type="submit" icon="filter" label="Filter">
        <span>Filter</span>
      </Button>
    </form>
  );
};

export const FilterChips = (props: {
  readonly filters: readonly Filter[];
  readonly onChange: (filters: readonly Filter[]) => void;
}) =>
  props.filters.length === 0 ? null : (
    <div class="toolbar chips">
      {props.filters.map(({ column, operator, text }, at) => (
        <Button
          key={at}
          class="chip"
          title="Remove this filter"
          onClick={() => props.onChange(props.filters.toSpliced(at, 1))}
        >
          <span>{`${column} ${operator.toLowerCase()} ${text}`}</span>
          <Icon name="close" />
        </Button>
      ))}
    </div>
  );

// A table's columns, indexes, foreign keys and definition.

import { formatBytes } from '#base/text/size.ts';
import { queryWith } from '#console/api/hrana.ts';
import { listedTables } from '#console/api/session.ts';
import { canFollow, type ForeignKey } from '#console/sql/foreign-keys.ts';
import type { Table } from '#console/sql/table.ts';
import { literalOf } from '#console/sql/values.ts';
import { Badge, Card, List } from '#console/widgets/basics.tsx';
import { useLoad } from '#console/widgets/load.ts';
import { linkTo } from './address.ts';

const actionColumns = {
  'On update': ({ onUpdate }: ForeignKey) => onUpdate.toLowerCase(),
  'On delete': ({ onDelete }: ForeignKey) => onDelete.toLowerCase(),
};

export const Structure = (props: {
  readonly table: Table;
  readonly foreignKeys: readonly ForeignKey[];
}) => {
  const { table, foreignKeys } = props;
  const bytes = useLoad(
    async (signal) => {
      const [row] = await queryWith(signal)(
        `SELECT sum(pgsize) FROM dbstat WHERE name = ${literalOf(table.name)}`,
      );
      return Number(row?.[0]);
    },
    [table],
  ).value;
  const seesAll = listedTables() === undefined;
  return (
    // biome-ignore lint/a11y/noNoninteractiveTabindex: the keyboard must be able to scroll it
    <div class="page" tabIndex={0}>
      <Card title="Columns" note={bytes ? `${formatBytes(bytes)} of rows` : ''}>
        <List
          items={table.columns}
          columns={{
            Name: ({ name }) => <b>{name}</b>,
            Type: ({ type }) => <code>{type}</code>,
            Default: ({ defaultSql }) => defaultSql && <code>{defaultSql}</code>,
            Constraints: ({ isKey, isNotNull, isGenerated }) => [
              isKey && <Badge tone="good">primary key</Badge>,
              isNotNull && <Badge>not null</Badge>,
              isGenerated && <Badge>generated</Badge>,
            ],
          }}
        />
      </Card>
      <Card title="Indexes">
        <List
          items={table.indexes}
          empty="There are no indexes."
          columns={{
            Name: ({ name }) => <b>{name}</b>,
            Columns: ({ columns }) => (
              <code>{columns.map(({ name }) => name ?? '(expression)').join(', ')}</code>
            ),
            Unique: ({ isUnique }) => (isUnique ? 'yes' : 'no'),
          }}
        />
      </Card>
      <Card title="Foreign keys">
        <List
          items={foreignKeys.filter(({ child }) => child === table.name)}
          empty="There are no foreign keys."
          columns={{
            Columns: ({ from }) => <b>{from.join(', ')}</b>,
            References: (key) => [
              <a href={linkTo(key.parent)}>{key.parent}</a>,
              canFollow(key) && <code> ({key.to.join(', ')})</code>,
            ],
            ...actionColumns,
          }}
        />
      </Card>
      <Card title="Referenced by" note={!seesAll && 'tables outside your rules are not shown'}>
        <List
          items={foreignKeys.filter(({ parent }) => parent === table.name)}
          empty={seesAll ? 'No foreign key refers to it.' : 'None of your tables refers to it.'}
          columns={{
            Table: ({ child }) => <a href={linkTo(child)}>{child}</a>,
            Columns: ({ from }) => <code>{from.join(', ')}</code>,
            ...actionColumns,
          }}
        />
      </Card>
      <Card title="Definition">
        <pre>{table.sql}</pre>
      </Card>
    </div>
  );
};

// The links from an open row to its parents and children.
import { queryWith } from '#console/api/hrana.ts';
import type { ForeignKey } from '#console/sql/foreign-keys.ts';
import { countedRowsMax, countRows, countSql, type Table } from '#console/sql/table.ts';
import type { Value } from '#console/sql/values.ts';
import { Icon, Notice } from '#console/widgets/basics.tsx';
import { plural } from '#console/widgets/format.ts';
import { useLoad } from '#console/widgets/load.ts';
import { childrenOf, parentsOf } from './relations.ts';

const describeCount = (count: number | undefined): string =>
  count === undefined
    ? ''
    : `${count === countedRowsMax ? 'at least ' : ''}${plural(count, 'row')}`;

export const RelatedRows = (props: {
  readonly table: Table;
  readonly row: readonly Value[];
  readonly foreignKeys: readonly ForeignKey[];
  readonly onFollow: () => void;
}) => {
  const parents = parentsOf(props.table, props.row, props.foreignKeys);
  const children = childrenOf(props.table, props.row, props.foreignKeys);
  const selects = children.map(({ key, condition }) => countSql(key.child, [condition]));
  const counts = useLoad((signal) => countRows(queryWith(signal), selects), [selects.join()]);
  return (
    <>
      {parents.length > 0 && (
        <section class="related" aria-label="Refers to">
          <h3>Refers to</h3>
          {parents.map(({ key, href }, at) => (
            <a key={at} href={href} onClick={props.onFollow}>
              <b>{key.parent}</b> <small>{key.from.join(', ')}</small>
              <Icon name="follow" />
            </a>
          ))}
        </section>
      )}
      {children.length > 0 && (
        <section class="related" aria-label="Referenced by">
          <h3>Referenced by</h3>
          {children.map(({ key, href }, at) => (
            <a key={at} href={href} onClick={props.onFollow}>
              <b>{key.child}</b> <small>{key.from.join(', ')}</small>{' '}
              {describeCount(counts.value?.[at])}
              <Icon name="follow" />
            </a>
          ))}
        </section>
      )}
      <Notice>{counts.error && `The rows could not be counted: ${counts.error}`}</Notice>
    </>
  );
};

/** A table whose rows become blocks on a phone. It belongs in a `<Card flush>`. */
import type { ComponentChildren } from 'preact';

export interface Column<Row> {
  readonly header: string;
  readonly cell: (row: Row) => ComponentChildren;
  /** Numbers are aligned to the right. */
  readonly align?: 'right';
  /** Hides the column on a phone. */
  readonly wideOnly?: boolean;
}

interface TableProps<Row> {
  /** The accessible name. */
  readonly label: string;
  /** The first column names the row. */
  readonly columns: readonly Column<Row>[];
  readonly rows: readonly Row[];
  readonly rowKey: (row: Row) => string | number;
  /** The buttons or the menu at the end of a row. */
  readonly actions?: (row: Row) => ComponentChildren;
  /** Replaces a table without rows. */
  readonly empty?: ComponentChildren;
}

export function Table<Row>({ label, columns, rows, rowKey, actions, empty }: TableProps<Row>) {
  if (rows.length === 0 && empty !== undefined) return <>{empty}</>;
  const classOf = ({ align, wideOnly }: Column<Row>) => `${align ?? ''}${wideOnly === true ? ' wide-only' : ''}`;
  return (
    <div class="table-frame">
      <table class="table" aria-label={label}>
        <thead>
          <tr>
            {columns.map((column) => (
              <th key={column.header} scope="col" class={classOf(column)}>
                {column.header}
              </th>
            ))}
            {actions !== undefined && (
              <th scope="col">
                <span class="visually-hidden">Actions</span>
              </th>
            )}
          </tr>
        </thead>
        <tbody>
          {rows.map((row) => (
            <tr key={rowKey(row)}>
              {columns.map((column) => (
                <td key={column.header} class={classOf(column)} data-label={column.header}>
                  <div>{column.cell(row)}</div>
                </td>
              ))}
              {actions !== undefined && (
                <td class="actions">
                  <div>{actions(row)}</div>
                </td>
              )}
            </tr>
          ))}
        </tbody>
      </table>
    </div>
  );
}

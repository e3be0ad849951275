/** Fetches and shows the lists of buckets and accounts, which may be long. */
import type { ComponentChildren } from 'preact';
import { useState } from 'preact/hooks';
import { TextField } from './field.js';
import { formatCount } from './format.js';
import { Empty } from './states.js';
import { Table, type Column } from './table.js';

/** A shorter list needs no filter. */
const FILTERED_ROWS_MIN = 12;
/** More rows would slow the page down. The filter finds the others. */
const SHOWN_ROWS_MAX = 200;

interface ListingProps<Row> {
  readonly label: string;
  readonly columns: readonly Column<Row>[];
  readonly rows: readonly Row[];
  /** The filter searches this text. */
  readonly rowKey: (row: Row) => string;
  readonly actions?: (row: Row) => ComponentChildren;
  readonly empty: ComponentChildren;
}

export function Listing<Row>({ rows, empty, ...table }: ListingProps<Row>) {
  const [filter, setFilter] = useState('');
  if (rows.length === 0) return <>{empty}</>;
  const found = rows.filter((row) => table.rowKey(row).toLowerCase().includes(filter.trim().toLowerCase()));
  return (
    <>
      {(rows.length >= FILTERED_ROWS_MIN || filter !== '') && (
        <div class="listing-bar">
          <TextField
            type="search"
            label="Filter by name"
            placeholder="Filter by name"
            hideLabel
            value={filter}
            onChange={setFilter}
          />
        </div>
      )}
      <Table {...table} rows={found.slice(0, SHOWN_ROWS_MAX)} empty={<Empty icon="search" title="No name matches" />} />
      {found.length > SHOWN_ROWS_MAX && (
        <p class="listing-bar muted small">
          These are the first {SHOWN_ROWS_MAX} of {formatCount(found.length)}. Use the filter to find the others.
        </p>
      )}
    </>
  );
}

/** Reads all rows of a table with the decoder that its traits name. */
import type { Clock } from '../../../base/async/clock.js';
import { tryDecode, type DecodeError } from '../../../base/data/bytes.js';
import { CHANGE_STEP_ROWS } from '../../../base/limits.js';
import { pages } from '../kv/pages.js';
import { tableRange, TABLES } from './tables.js';
import { type Decoded, tableDecoder, type TableName } from './traits.js';

type Source = Parameters<typeof pages>[0];

/**
 * Yields the decoded rows of a table.
 * @throws DecodeError
 */
export async function* tableRows<Name extends TableName>(
  from: Source,
  table: Name,
  clock?: Pick<Clock, 'yield'>,
): AsyncGenerator<Decoded<Name>> {
  for await (const rows of pages(from, tableRange(TABLES[table], CHANGE_STEP_ROWS), clock)) {
    yield* rows.map(tableDecoder(table));
  }
}

/**
 * Calls `use` for each row. It skips a damaged row, also if `use` finds the damage, and returns the last such error.
 */
export async function loadTable<Name extends TableName>(
  from: Source,
  table: Name,
  use: (row: Decoded<Name>) => unknown,
  { clock, onDamage }: { clock?: Pick<Clock, 'yield'> | undefined; onDamage?: (error: DecodeError) => void } = {},
): Promise<DecodeError | undefined> {
  let last: DecodeError | undefined;
  const damaged = (error: DecodeError): void => {
    last = error;
    onDamage?.(error);
  };
  for await (const rows of pages(from, tableRange(TABLES[table], CHANGE_STEP_ROWS), clock)) {
    for (const row of rows) await tryDecode(() => use(tableDecoder(table)(row)), damaged);
  }
  return last;
}

/** Prints the storage classes of a pool, for `ostraka status` and `ostraka class list`. */
import { plural } from '../../base/plural.js';
import { formatBytes } from '../../base/values/size.js';
import type { ClassReport, Survival } from '../../monitoring/api/class-report.js';
import type { StatusReport } from '../../monitoring/api/status-report.js';
import type { Output } from '../shared/output.js';

function survivalText({ survives, survives_now: now }: Survival): string {
  return now === survives ? plural(survives, 'lost disk') : `${plural(now, 'more lost disk')} now, ${survives} when healthy`;
}

/** Returns the lines about the index and the conversion. The only class of a pool gets a line too, instead of a table. */
export function classFields({ classes, index, awaiting_conversion: awaiting }: StatusReport): [string, string][] {
  if (!classes || !index || !awaiting) return [];
  const [only, other] = classes;
  const data = only === undefined || other !== undefined ? '' : `data: ${survivalText(only)}; `;
  const fields: [string, string][] = [['survives', `${data}index: ${survivalText(index)}`]];
  const amount = `${formatBytes(awaiting.bytes)} in ${plural(awaiting.files, 'file')}`;
  if (awaiting.files > 0 || !awaiting.complete) fields.push(['to convert', awaiting.complete ? amount : `at least ${amount}`]);
  return fields;
}

export function printClassTable(output: Output, classes: readonly ClassReport[]): void {
  output.table(
    ['CLASS', 'CODE', 'COMPRESSION', 'DISKS', 'STORED', 'FREE', 'SURVIVES', 'NOW'],
    classes.map((each) => [
      each.name,
      each.code,
      each.compression,
      `${each.group ?? 'all'} (${each.disks})`,
      each.stored_bytes === null ? '-' : formatBytes(each.stored_bytes),
      formatBytes(each.free_bytes),
      String(each.survives),
      each.survives_now < each.survives ? output.colours.red(String(each.survives_now)) : String(each.survives_now),
    ]),
    [4, 5, 6, 7],
  );
}

/** Words the forecast that a pool or the destination of a backup will be full, for the status, alerts and console. */
import { plural } from '../../../base/plural.js';
import { formatBytes } from '../../../base/values/readable.js';
import type { Filling } from '../../../copies/backup/common/backup-report.js';

/**
 * Words a forecast without its subject, as in "will be full in about 12 days if its use keeps growing by 3.0 GiB a
 * day".
 */
export function fillingText({ days_left: days, growth_bytes_per_day: growth }: Filling): string {
  const when = days === 0 ? 'within a day' : `in about ${plural(days, 'day')}`;
  return `will be full ${when} if its use keeps growing by ${formatBytes(growth)} a day`;
}

export function poolFillingText(pool: string, filling: Filling): string {
  return `The pool ${fillingText(filling)}. "ostraka du ${pool}" shows what takes the space.`;
}

export function backupFillingText(pool: string, name: string, filling: Filling): string {
  return (
    `The destination of backup "${name}" ${fillingText(filling)}. ` +
    `Make room there, or lower --keep with "ostraka backup set ${pool} ${name}".`
  );
}

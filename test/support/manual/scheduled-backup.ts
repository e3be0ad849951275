/** Keeps a guide's commands from racing with the first run of a scheduled backup, which starts by itself. */
import type { CopiesReport } from '../../../src/copies/backup/common/backup-report.js';
import { until, type TestPool } from '../pool.js';

export async function untilBackedUp(pool: TestPool, name: string): Promise<void> {
  const hasEnded = async (): Promise<boolean> => {
    const { backups } = (await pool.json(['backup', 'list', pool.name])) as CopiesReport;
    return backups.some((backup) => backup.name === name && backup.last_good !== null && backup.running === null);
  };
  await until(`the backup "${name}" has a good copy`, hasEnded, 300_000);
}

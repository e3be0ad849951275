/** Reports the backups and replicas of a pool. */
import type { Clock } from '../../base/async/clock.js';
import type { Pool } from '../pool.js';
import type { CopiesReport, CopiesReporter } from './backup-report.js';
import { Definitions } from './definitions.js';
import { backupReport, replicaReport } from './reports.js';

export class BackupService implements CopiesReporter {
  constructor(private readonly options: { readonly pool: Pool; readonly clock: Clock }) {}

  async reports(): Promise<CopiesReport> {
    const { pool, clock } = this.options;
    const backups = await new Definitions(pool.index).all();
    return {
      backups: backups.map((backup) => backupReport(backup, clock.now().seconds, null)),
      replicas: (await pool.namespace.replicas.all()).map(replicaReport),
    };
  }

  start(): void {}

  async stop(): Promise<void> {}
}

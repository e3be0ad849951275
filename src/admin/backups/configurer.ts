/**
 * Gives a new pool the configuration of the one that it replaces. Each change is a request of the restore's caller, so
 * it is validated, audited and bound by the scope of a token.
 */
import { asOperatingError } from '../../base/errors.js';
import { findEarlierBackup, type ServerConfiguration } from '../../copies/backup/common/carried-configuration.js';
import type { Configurer } from '../../copies/backup/restore/restore-planner.js';
import { NO_SCHEDULE } from '../../pool/jobs/snapshot-schedule.js';
import type { OperationContext, Origin } from '../api/operation-context.js';
import { TOKEN_USER } from '../monitoring/audit/caller.js';
import { storeEarlierBackups } from './earlier-backups.js';

export class ServerConfigurer implements Configurer {
  readonly leftOut: string[] = [];

  constructor(
    private readonly context: OperationContext,
    private readonly origin: Origin,
  ) {}

  /** A token must ask for them, so that its scope is checked. */
  get takesAccounts(): boolean {
    return this.origin.caller?.user?.startsWith(TOKEN_USER) !== true;
  }

  async #send(what: string, request: { readonly verb: string; readonly [field: string]: unknown }): Promise<void> {
    const { context, origin } = this;
    await context.send(request, origin, context.cluster?.partition ?? 0).catch((thrown: unknown) => {
      const { code, message } = asOperatingError(thrown);
      if (code !== 'EEXIST') this.leftOut.push(`${what}, because ${message}`);
    });
  }

  async begin({ settings, isEncrypted, schedule, alerts, backups, others }: ServerConfiguration): Promise<void> {
    const scope = this.context.cluster && { partitions: 'all' };
    if (isEncrypted === true && this.context.pool.keySlots === undefined) {
      this.leftOut.push('the encryption: this pool was created without it, so the files are readable on its disks');
    }
    await this.#send("the pool's settings", { verb: 'settings', settings, ...scope });
    if (schedule !== undefined) await this.#schedule(schedule, scope);
    for (const { shown, fields } of alerts) {
      if (fields === undefined) this.leftOut.push(`the alerts to ${shown}`);
      else await this.#send(`the alerts to ${shown}`, { ...fields, verb: 'alert-add' });
    }
    await this.#backups(backups);
    this.leftOut.push(...others);
  }

  async #schedule(schedule: NonNullable<ServerConfiguration['schedule']>, scope: object | undefined): Promise<void> {
    const what = 'the snapshot schedule';
    const expiring = await this.context.scheduler.expiringBy({ ...NO_SCHEDULE, ...schedule.counts });
    if (expiring.length > 0) this.leftOut.push(`${what}, because it would delete snapshots of this pool`);
    else await this.#send(what, { ...schedule, verb: 'snapshot-schedule', ...scope });
  }

  /** No backup starts by itself, because the old pool may still write to its destination, as in a drill. */
  async #backups(earlier: ServerConfiguration['backups']): Promise<void> {
    const { pool, backups } = this.context;
    await storeEarlierBackups(pool, earlier);
    const missing = new Set(earlier);
    for (const present of await backups.definitions.all()) {
      const old = findEarlierBackup(earlier, present);
      if (old === undefined) continue;
      missing.delete(old);
      const { name, exclude = old.exclude, excludesCaches: excludeCaches = old.excludesCaches } = present;
      if (exclude === present.exclude && excludeCaches === present.excludesCaches) continue;
      await this.#send(`the exclusions of backup "${name}"`, { verb: 'backup-set', name, exclude, excludeCaches });
    }
    for (const { name, address } of missing) {
      this.leftOut.push(`the backup "${name}" to ${address}, which gets its settings back when you add it`);
    }
  }

  async finish(withoutSnapshots: readonly string[]): Promise<void> {
    for (const path of withoutSnapshots) {
      const request = { verb: 'snapshot-exclude', path: path.split('/').slice(1), excluded: true };
      await this.#send(`the exclusion of ${path} from snapshots`, request);
    }
  }
}

/** Collects what the operator has configured, for a point to carry. */
import type { CarriedBackup, ServerConfiguration } from '../../copies/backup/common/carried-configuration.js';
import type { Backup } from '../../copies/backup/common/definitions.js';
import type { Snapshot } from '../../engine/namespace/api/snapshots.js';
import { readDefinition } from '../../pool/config/pool-definition.js';
import { activePeriods } from '../../pool/jobs/snapshot-schedule.js';
import type { OperationContext } from '../api/operation-context.js';
import { type AlertReceiver, shownTarget } from '../monitoring/alerts/receivers.js';
import { formatSnapshotPath } from '../api/paths.js';
import { readTokens } from '../tokens/token-store.js';

type Server = Pick<OperationContext, 'pool' | 'scheduler' | 'backups' | 'events' | 'folders' | 'name' | 'cluster'>;

/** These depend on the machine's memory and network. */
const MACHINE_SETTINGS = new Set(['readCacheBytes', 'uploadMemoryBytes', 'storeTimeoutMs']);

/** Returns true for a snapshot that somebody has taken or held on purpose. */
function isChosen({ name, scheduled, undo, heldUntilSeconds }: Snapshot): boolean {
  return heldUntilSeconds > 0 || (!scheduled && undo !== true && !name.startsWith('backup-'));
}

function carriedBackup(backup: Backup): CarriedBackup {
  const { name, target, whole, path, included, exclude, excludesCaches, guardsChanges, keep, limit } = backup;
  const { everySeconds, timeOfDay, awaySeconds, parityPercent, verifySeconds } = backup;
  const place = { name, address: whole ?? target.address, store: target.key?.store };
  const files = { path, included, exclude, excludesCaches };
  const timing = { everySeconds, timeOfDay, awaySeconds, verifySeconds };
  return { ...place, ...files, ...timing, guardsChanges, keep, limit, parityPercent };
}

function carriedAlert(receiver: AlertReceiver, withSecrets: boolean): ServerConfiguration['alerts'][number] {
  const { type, target, format, level, smtp } = receiver;
  // A program is a file of this machine.
  const travels = withSecrets && type !== 'command';
  return { shown: shownTarget(receiver), fields: travels ? { type, target, format, level, smtp } : undefined };
}

async function describeOthers({ pool, folders, name, cluster }: Server): Promise<string[]> {
  const definition = cluster === undefined ? await readDefinition(folders, name) : undefined;
  const others: string[] = [];
  if (definition?.s3 !== undefined) others.push('the address and the settings of the S3 server');
  if (definition?.website !== undefined) others.push('the address of the websites');
  if (definition?.console !== undefined) others.push('the address and the password of the console');
  const chosen = pool.namespace.snapshots.all().filter(isChosen);
  if (chosen.length > 0) others.push(`the snapshots, such as "${chosen.at(-1)?.name}"`);
  const tokens = await readTokens(pool.index);
  if (tokens.length > 0) others.push('the tokens of the admin API');
  const providers = pool.namespace.objects.accounts.providers();
  others.push(...providers.map((provider) => `the single sign-on through "${provider.name}"`));
  const copies = pool.namespace.outbox.targets().filter(({ kind }) => kind === 's3');
  return [...others, ...copies.map((target) => `the replication to the target "${target.name}"`)];
}

export async function collectConfiguration(server: Server, withSecrets: boolean): Promise<ServerConfiguration> {
  const { pool, scheduler, backups, events } = server;
  const settings = Object.entries(pool.settingsStore.stored).filter(([key]) => !MACHINE_SETTINGS.has(key));
  const counts = await scheduler.schedule();
  const budget = await scheduler.budget();
  const leftOut = await pool.namespace.snapshots.exclusions.list();
  const receivers = await events.allReceivers();
  const definitions = await backups.definitions.all();
  return {
    settings: Object.fromEntries(settings),
    isEncrypted: pool.keySlots !== undefined,
    schedule: activePeriods(counts).length > 0 ? { counts: { ...counts }, budget: { ...budget } } : undefined,
    withoutSnapshots: leftOut.map(({ path }) => formatSnapshotPath(path)),
    alerts: receivers.map((receiver) => carriedAlert(receiver, withSecrets)),
    backups: definitions.map(carriedBackup),
    others: await describeOthers(server),
  };
}

/**
 * Keeps the points of a partition from which keys have moved away. They hold the last copy of those keys until the
 * other partitions have made their part of the cluster's backup.
 */
import * as v from 'valibot';
import { ALL_KEYS, otherSpans } from '../../../base/data/bucket-layout.js';
import type { Snapshot } from '../../../engine/namespace/api/snapshots.js';
import { copiesReportSchema } from '../common/backup-report.js';
import { openSavedState } from '../common/carried-definitions.js';
import type { BackupRecord } from '../common/definitions.js';
import { commonSpans, type PartRecord, buildPartRecord } from '../common/part-record.js';
import type { BackupContext, BackupCluster } from '../common/backup-context.js';
import { ignoreAsUnknown } from '../../../base/expected-errors.js';

/** Returns the time of the oldest good copy among the other partitions, or undefined if one does not answer. */
async function othersCopiedAt(cluster: BackupCluster, whole: string): Promise<number | undefined> {
  let oldest = Infinity;
  for (let partition = 0; partition < cluster.partitions(); partition++) {
    if (partition === cluster.partition) continue;
    const answer = await cluster.ask(partition, { verb: 'backup-list' }).catch(ignoreAsUnknown);
    const parsed = v.safeParse(copiesReportSchema, answer);
    if (!parsed.success) return undefined;
    const parts = parsed.output.backups.filter(({ cluster_target: address }) => address === whole);
    oldest = Math.min(oldest, Math.max(0, ...parts.map(({ last_good: good }) => good?.at ?? 0)));
  }
  return oldest;
}

/** A bucket that no other partition lists was deleted, or is in one that has not answered. */
function departure(before: PartRecord, after: PartRecord): 'certain' | 'possible' | 'none' {
  const present = new Map(after.buckets.map(({ name, spans = [ALL_KEYS] }) => [name, spans]));
  const reduced = before.buckets.filter(({ name, spans = [ALL_KEYS] }) => {
    const foreign = otherSpans(present.get(name) ?? []);
    return commonSpans(spans, foreign).length > 0;
  });
  if (reduced.length === 0) return 'none';
  return reduced.some(({ name }) => present.has(name) || after.elsewhere.includes(name)) ? 'certain' : 'possible';
}

/** Sets or clears the backup's `keysLeftSeconds`. Returns true if keys are known to have moved since the base. */
export async function recordDepartures(
  backupContext: BackupContext,
  record: BackupRecord,
  snapshot: Snapshot,
  base: Snapshot | undefined,
): Promise<boolean> {
  const { cluster } = backupContext;
  const { whole, snapshots, keysLeftSeconds } = record.backup;
  if (cluster === undefined || whole === undefined) return false;
  const recordOf = (each: Snapshot): Promise<PartRecord> => {
    const owned = snapshots.find(({ id }) => id === each.id)?.owned ?? [];
    return buildPartRecord(backupContext, cluster, openSavedState(backupContext, each), owned);
  };
  const found = base && departure(await recordOf(base), await recordOf(snapshot));
  if (found === 'none' && keysLeftSeconds === undefined) return false;

  const copiedAt = await othersCopiedAt(cluster, whole);
  const haveStayed = found === 'none' || (found === 'possible' && copiedAt !== undefined);
  const leftAt = haveStayed ? keysLeftSeconds : snapshot.created.seconds;
  const areCopied = (copiedAt ?? 0) >= (leftAt ?? 0);
  await record.update({ keysLeftSeconds: areCopied ? undefined : leftAt });
  return found === 'certain';
}

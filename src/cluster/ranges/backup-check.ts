/**
 * Refuses a move that would leave keys without a backup, or stop one (I8). A backup belongs to a partition and stays
 * there.
 */
import { intersection, overlaps, reassigned, type KeySpan, type BucketLayout } from '../../base/data/bucket-layout.js';
import { refuse } from '../../base/errors.js';
import type { RangeContext } from './protocol.js';

/**
 * Refuses a move that would leave keys without a backup, or stop one. It names all causes at once, because `--force`
 * overrides them all.
 * @throws OperatingError EPERM
 */
export async function checkBackups(
  { call }: RangeContext,
  layout: BucketLayout,
  move: KeySpan & { readonly to: number },
): Promise<void> {
  const { name } = layout;
  const { to } = move;
  const causes = new Set<string>();
  const remedies = new Set<string>();
  const note = (cause: string, remedy: string): void => {
    causes.add(cause);
    remedies.add(remedy);
  };
  const backupsIn = async (partition: number) =>
    (await call(partition, 'backups', name)).map((each) => ({
      ...each,
      shown: `the backup "${each.name}" of partition ${partition}`,
    }));
  const ofTarget = await backupsIn(to);
  for (const range of layout.ranges.filter((each) => each.partition !== to && overlaps(each, move))) {
    const ofSource = await backupsIn(range.partition);
    const leaves = !reassigned(layout, move, to).some(({ partition }) => partition === range.partition);
    for (const { shown, isScheduled, isInBucket, holdsBucket } of ofSource) {
      if (!ofTarget.some((each) => each.holdsBucket && (each.isScheduled || !isScheduled))) {
        note(
          `the keys would leave ${shown}, and no ${isScheduled ? 'scheduled ' : ''}backup of partition ${to} covers the bucket`,
          `Give partition ${to} a backup with "ostraka backup add", or move the keys without one with --force.`,
        );
      }
      if (isInBucket && (leaves || !holdsBucket)) {
        note(
          `${shown} may lose its directory`,
          'Remove a backup whose directory moves, or use --force and remove it afterwards.',
        );
      }
    }
    // The target deletes rows too, if it repeats a step.
    const mirrored = [...ofSource, ...ofTarget].filter(({ hasReplica }) => hasReplica);
    if (
      mirrored.length > 0 &&
      (await call(range.partition, 'mayBeRetained', { name, span: intersection(range, move) }))
    ) {
      for (const { shown } of mirrored) {
        note(
          `${shown} may stop, because its mirror refuses to drop files that are retained in compliance mode`,
          'Use --force, run each such backup, and give one that fails a new directory with "ostraka backup add --replace".',
        );
      }
    }
  }
  if (causes.size > 0) refuse('EPERM', [...causes].join('; '), [...remedies].join(' '));
}

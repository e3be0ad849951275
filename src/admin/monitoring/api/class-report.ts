/** The parts of the status that describe storage classes. */
import * as v from 'valibot';
import { text, about, type Infer, count, flag } from '../../../base/data/schemas.js';

export const classDescriptionSchema = v.object({
  name: text,
  code: about('K+M', text),
  compression: about('off, or zstd:LEVEL', text),
  group: about('The group of disks that holds its data, or null for all disks.', v.nullable(text)),
});
export type ClassDescription = Infer<typeof classDescriptionSchema>;

/** How many disks can be lost without losing data. Disks that share a device count as one. */
export const survivalSchema = v.object({
  survives: about('With all disks online and all shards intact.', count),
  survives_now: about('In addition to what is missing now.', count),
});
export type Survival = Infer<typeof survivalSchema>;

/** Qualifies the figures of what a pool survives, and adds that for zones. */
export const survivalDetailsSchema = v.object({
  known: about(
    'False before the first count of the blobs, while repairs cannot be synced, or while a partition that stores some does not answer. All figures are then 0.',
    flag,
  ),
  counting: about('The blobs are being counted, and the figures may rise afterwards.', flag),
  zones_may_fail: about(
    'How many more zones can fail without loss of data, or null if no disk has a zone.',
    v.nullable(count),
  ),
  on_one_device: about(
    'All disks are on one device. The figures then count directories, and none covers the loss of that device.',
    flag,
  ),
  index_group: about('The group of disks that was chosen for the voters.', v.optional(text)),
});
export type SurvivalDetails = Infer<typeof survivalDetailsSchema>;

/** The state of one storage class. A class survives no more than the index, and no more than its weakest blob. */
export const classReportSchema = v.object({
  ...classDescriptionSchema.entries,
  ...survivalSchema.entries,
  disks: about('The number of disks that take its new blobs.', count),
  stored_bytes: about(
    'The size of its blobs, before redundancy. It is null before the first count.',
    v.nullable(count),
  ),
  free_bytes: about('Classes that share disks share this space too.', count),
  free_unknown: about('The free space rests on the nominal size of a store.', v.optional(flag)),
});
export type ClassReport = Infer<typeof classReportSchema>;

/** The data that awaits conversion to its storage class. */
export const awaitingReportSchema = v.object({
  files: count,
  bytes: about('Data that files share counts once for each.', count),
  complete: about(
    'False if there is more: the queue is too long to count, or the search for such data is still running.',
    flag,
  ),
});
export type AwaitingReport = Infer<typeof awaitingReportSchema>;

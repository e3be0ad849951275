/** Describes what a pool's space is used for, and words that for the command and the console. */
import * as v from 'valibot';
import { about, count, flag, type Infer } from '../../../base/data/schemas.js';

export const spaceReportSchema = v.object({
  live_bytes: about('The space that present files and objects take. Shared data counts once.', count),
  history_bytes: about('The space that only snapshots and older versions take.', count),
  reclaimable_bytes: about(
    'The space of deleted and overwritten data that is freed when it is needed, or by `compact`.',
    count,
  ),
  free_bytes: about("The space that is free now. The pool's `free_bytes` also includes the reclaimable space.", count),
  other_bytes: about(
    'The rest: the index, its backups, offline disks, other partitions and programs, and data that is about to be freed.',
    count,
  ),
  measuring: about(
    'True while recent changes are not measured yet. More space may then be reclaimable than is shown.',
    flag,
  ),
});
export type SpaceReport = Infer<typeof spaceReportSchema>;

/** The automatic rebuild of a disk that is out of use, as the status shows it. */
import * as v from 'valibot';
import { about, count, text } from '../../../base/data/schemas.js';

export const rebuildReportSchema = v.object({
  state: about(
    'off: the setting `rebuild-after` is off. waiting: that time has not passed. blocked: it has, but some shards cannot be rebuilt. ' +
      'rebuilt: a count has found no shard on the disk.',
    v.picklist(['off', 'waiting', 'rebuilding', 'blocked', 'rebuilt']),
  ),
  due_at: about('While it waits: when it begins, in seconds since 1970.', v.nullable(count)),
  reason: about('Why the shards cannot be rebuilt, if that is known.', v.nullable(text)),
});

/** The usage of a quota, as the commands, the console and the metrics show it. */
import * as v from 'valibot';
import { about, count, flag, text, type Infer } from '../../../base/data/schemas.js';
import { OWNER_KINDS } from '../../../metadata/index/schema/quota-row.js';
import { STATUS_QUOTAS_MAX } from '../limits.js';

export const QUOTA_KINDS = ['bucket', ...OWNER_KINDS, 'directory'] as const;

export const usageFields = {
  bytes_used: count,
  bytes_limit: about('null: no limit.', v.nullable(count)),
  inodes_used: count,
  inodes_limit: v.nullable(count),
};

export const quotaUsageSchema = v.object({
  kind: v.picklist(QUOTA_KINDS),
  name: about('The name of a bucket or an S3 user, a uid, a gid, or the inode number of a directory.', text),
  id: about(
    'Stands for the name in the metrics: the uid, the gid, the inode number of a directory, or a serial number.',
    count,
  ),
  state: about(
    '`counting`: existing files are still being counted. `partial`: the partitions of a cluster have different limits, so set them again.',
    v.picklist(['active', 'counting', 'partial']),
  ),
  ...usageFields,
  nearly_full: about('At least 90 % of a limit is used.', flag),
});
export type QuotaUsage = Infer<typeof quotaUsageSchema>;

/** The part of the status that concerns quotas. */
export const quotasStatusSchema = v.object({
  count,
  nearly_full: about('The number of quotas that are nearly full, or full.', count),
  fullest: about(`At most ${STATUS_QUOTAS_MAX} quotas, the fullest first.`, v.array(quotaUsageSchema)),
});
export type QuotasStatus = Infer<typeof quotasStatusSchema>;

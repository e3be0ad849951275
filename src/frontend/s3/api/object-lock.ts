/** What the S3 API and `ostraka bucket` both need to know about a bucket's Object Lock. */
import type { Bucket } from '../../../engine/namespace/api/object-store.js';

/** The bucket setting that names the users who may weaken its locks. No S3 request changes it. */
export const BYPASS_SETTING = 'bypass';
/** The values of BYPASS_SETTING. `owner` includes the admins. */
export const BYPASS_CHOICES = ['admins', 'owner'] as const;
/** Who may weaken the locks of a bucket. */
export type Bypass = (typeof BYPASS_CHOICES)[number];

export function readBypass({ settings }: Bucket): Bypass {
  return (settings.get(BYPASS_SETTING) ?? 'owner') === 'owner' ? 'owner' : 'admins';
}

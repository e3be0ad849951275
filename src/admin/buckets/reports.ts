/** Buckets as `--json` prints them. The field names are stable. Times are seconds since 1970. */
import * as v from 'valibot';
import { text, about, count, flag, type Infer, texts } from '../../base/data/schemas.js';
import { BYPASS_CHOICES } from '../../frontend/s3/api/object-lock.js';

/** What a new bucket has. `hold` concerns only a bucket in a mirror, and the others only one outside. */
const protectionSchema = v.picklist(['closed-directory', 'file-permissions', 'no-public-acls', 'hold']);
export type AccessProtection = Infer<typeof protectionSchema>;

export const bucketReportSchema = v.object({
  bucket: text,
  partition: about(
    'The partition that holds the bucket, present only in a cluster. For a split bucket it is the primary partition.',
    v.optional(count),
  ),
  path: about("The directory's path from the root of the pool, or null if the index is damaged.", v.nullable(text)),
  owner: about('Null if the bucket belongs to no user.', v.nullable(text)),
  published: about('The bucket was created for an existing directory.', flag),
  uid: about('The owner of new files. Null if they belong to the user who stores them.', v.nullable(count)),
  gid: v.nullable(count),
  created_at: count,
  versioning: about('Null if versioning was never enabled.', v.nullable(v.picklist(['enabled', 'suspended']))),
  /** Null without Object Lock. */
  object_lock: v.nullable(
    v.object({
      /** One of `days` and `years` is null. */
      default_retention: v.nullable(
        v.object({ mode: v.picklist(['governance', 'compliance']), days: v.nullable(count), years: v.nullable(count) }),
      ),
      bypass: v.picklist(BYPASS_CHOICES),
    }),
  ),
  /** `objects` means that the bucket is not public, but that the ACLs of some of its objects may be. */
  public: v.picklist(['yes', 'objects', 'no']),
  held: about(
    'Present if the bucket has arrived in a copy, and gives nothing to the public or to namesakes until its release.',
    v.optional(v.literal(true)),
  ),
  missing_protections: about(
    'Present if `secure` of `bucket-set` would add any.',
    v.optional(v.array(protectionSchema)),
  ),
});
export type BucketReport = Infer<typeof bucketReportSchema>;

export const bucketAccessReportSchema = v.object({
  policy: about('The document.', v.nullable(text)),
  policy_unreadable: about('If the policy cannot be parsed, every request to the bucket is refused.', flag),
  /** A grantee is `user NAME`, `bucket-owner`, `everyone`, `authenticated` or `log-delivery`. */
  acl: v.array(v.object({ grantee: text, permission: text })),
  acls_ignored: about('Requests cannot set an ACL, and an upload that names one stays private.', v.optional(flag)),
  public_acls_ignored: about('A grant to the public has no effect.', v.optional(flag)),
  file_permissions: about(
    'Whether the permissions of the files bind the users, and the public.',
    v.optional(v.object({ users: flag, public: flag })),
  ),
  ownership: v.nullable(text),
  public_access_blocks: about('The Block Public Access settings that are on, for the bucket or for the server.', texts),
  own_public_access_blocks: about(
    'The Block Public Access settings that are on for the bucket itself.',
    v.optional(texts),
  ),
});
export type BucketAccessReport = Infer<typeof bucketAccessReportSchema>;

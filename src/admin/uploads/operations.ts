/** The operations on unfinished multipart uploads. */
import * as v from 'valibot';
import { text, about, count, type Infer, integer } from '../../base/data/schemas.js';
import { refuse } from '../../base/errors.js';
import { uploadIdText, parseUploadId } from '../../frontend/s3/operations/uploads.js';
import { toMs } from '../../engine/namespace/api/locks.js';
import type { Bucket, MultipartUpload } from '../../engine/namespace/api/object-store.js';
import { bucketNamed } from '../../pool/lifecycle/bucket-names.js';
import type { OperationContext } from '../api/operation-context.js';
import { operation, ofBucket } from '../api/operation.js';

/** The most uploads in one answer. Each may have 10,000 parts to read. */
const PAGE_UPLOADS = 100;

export const uploadReportSchema = v.object({
  bucket: text,
  key: text,
  id: text,
  initiator: about('The user who started it, or null for an anonymous request.', v.nullable(text)),
  started_at: count,
  active_at: about('When it was started or last received a part. While a part is arriving, that is now.', count),
  parts: count,
  bytes: count,
});
export type UploadReport = Infer<typeof uploadReportSchema>;

const cursor = v.strictObject({ key: text, id: v.optional(integer(0)) });

async function reportOf(
  { store, clock }: OperationContext,
  bucket: Bucket,
  upload: MultipartUpload,
): Promise<UploadReport> {
  const { key, id, initiator, created } = upload;
  const { parts, bytes, activeMs } = await store.uploads.usage(upload);
  return {
    bucket: bucket.name,
    key,
    id: uploadIdText(id),
    initiator: initiator || null,
    started_at: created.seconds,
    active_at: activeMs === Infinity ? clock.now().seconds : Math.floor(activeMs / 1000),
    parts,
    bytes,
  };
}

export const uploadOperations = [
  operation({
    name: 'upload-list',
    summary: 'List the unfinished multipart uploads of a bucket',
    access: 'token',
    changes: false,
    request: {
      bucket: text,
      prefix: v.optional(text, ''),
      from: about('The `next` of the previous page.', v.optional(cursor)),
    },
    answer: v.object({ items: v.array(uploadReportSchema), next: v.nullable(cursor) }),
    route: ofBucket,
    async run(context, { bucket: name, prefix, from }) {
      const bucket = bucketNamed(context.store, name);
      const options = { prefix, delimiter: '', after: from?.key ?? '', afterId: from?.id, limit: PAGE_UPLOADS };
      const { uploads, next = null } = await context.store.uploads.list(bucket, options);
      const items: UploadReport[] = [];
      for (const upload of uploads) items.push(await reportOf(context, bucket, upload));
      return { items, next };
    },
  }),
  operation({
    name: 'upload-abort',
    summary: 'Abort a multipart upload, and free its parts',
    access: 'token',
    changes: true,
    request: {
      bucket: text,
      key: text,
      id: text,
      idleMs: about('An upload that was active within this time stays.', v.optional(integer(0))),
    },
    answer: uploadReportSchema,
    route: ofBucket,
    audit: { fields: ['bucket', 'key', 'id'] },
    async run(context, { bucket: name, key, id, idleMs }) {
      const bucket = bucketNamed(context.store, name);
      const upload = await context.store.uploads.get(bucket, { key, id: parseUploadId(id) ?? 0 });
      const report = await reportOf(context, bucket, upload);
      await context.store.uploads.abort(bucket, upload, ({ activeMs }) => {
        if (idleMs !== undefined && activeMs > toMs(context.clock.now()) - idleMs) {
          refuse('EBUSY', 'the upload is still receiving parts');
        }
      });
      return report;
    },
  }),
];

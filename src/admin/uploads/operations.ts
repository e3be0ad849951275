/** Handles the requests of `ostraka upload`. It is loaded on demand, because it needs a part of the S3 front end. */
import type { Clock } from '../../base/async/clock.js';
import { refuse } from '../../base/errors.js';
import { parseUploadId, uploadIdText } from '../../frontend/s3/operations/uploads.js';
import { toMs } from '../../namespace/api/locks.js';
import type { ObjectStore, Upload } from '../../namespace/api/object-store.js';
import { bucketNamed } from '../../pool/lifecycle/bucket-names.js';
import type { UploadPage, UploadReport, UploadRequest } from '../../pool/lifecycle/lifecycle-report.js';

/** The most uploads in one answer. Each may have 10,000 parts to read. */
const PAGE_UPLOADS = 100;

export async function handleUploadRequest(
  store: ObjectStore,
  clock: Pick<Clock, 'now'>,
  request: UploadRequest,
): Promise<UploadPage | UploadReport> {
  const bucket = bucketNamed(store, request.bucket);
  const reportOf = async (upload: Upload): Promise<UploadReport> => {
    const { key, id, initiator, created } = upload;
    const { parts, bytes, activeMs } = await store.uploads.usage(upload);
    const times = { started_at: created.seconds, active_at: activeMs === Infinity ? clock.now().seconds : Math.floor(activeMs / 1000) };
    return { bucket: bucket.name, key, id: uploadIdText(id), initiator: initiator || null, ...times, parts, bytes };
  };
  if (request.verb === 'upload-list') {
    const { prefix, from } = request;
    const options = { prefix, delimiter: '', after: from?.key ?? '', afterId: from?.id, limit: PAGE_UPLOADS };
    const { uploads, next = null } = await store.uploads.list(bucket, options);
    const items: UploadReport[] = [];
    for (const upload of uploads) items.push(await reportOf(upload));
    return { items, next };
  }
  const { key, id, idleMs } = request;
  const upload = await store.uploads.get(bucket, { key, id: parseUploadId(id) ?? 0 });
  const report = await reportOf(upload);
  await store.uploads.abort(bucket, upload, ({ activeMs }) => {
    if (idleMs !== undefined && activeMs > toMs(clock.now()) - idleMs) refuse('EBUSY', 'the upload is still receiving parts');
  });
  return report;
}

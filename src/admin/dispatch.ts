/** Answers the control requests that concern only the open pool. The daemon answers those that concern its mount or its own life. */
import { systemClock } from '../base/async/clock.js';
import { handleAccountRequest } from './accounts/account-requests.js';
import { isAccountRequest } from './accounts/account-protocol.js';
import type { ControlRequest } from './control-protocol.js';
import type { S3Report } from '../monitoring/api/server-report.js';
import { handleDiskRequest, probeDisksNow } from './disks/operations.js';
import type { Pool } from '../pool/pool.js';
import { accessContext, handleAccessRequest } from './access/operations.js';
import { handleClassRequest } from './classes/operations.js';
import { handleEncryptionRequest } from './encryption/operations.js';
import { handleLockRequest } from './locks/operations.js';
import { handleOutageRequest } from './disks/outages.js';
import { handleQuotaRequest } from './quotas/operations.js';
import { handleS3Request } from './buckets/operations.js';
import { handleVersionRequest } from './versions/operations.js';
import { whereIs } from './files/where.js';

type PoolRequest = Exclude<
  ControlRequest,
  {
    verb:
      | 'stop-progress'
      | 'status'
      | `traffic${string}`
      | 'audit-search'
      | 'cluster-report'
      | 'metrics'
      | 'writers'
      | 'release'
      | 'restart'
      | 'stop'
      | 's3'
      | 'events'
      | 'alert-test'
      | `console${string}`
      | `snapshot-${string}`
      | `lifecycle-${string}`;
  }
>;

/** @param mountpoint undefined while the pool is not mounted */
export async function handlePoolRequest(
  pool: Pool,
  mountpoint: string | undefined,
  s3: S3Report | null,
  request: PoolRequest,
): Promise<unknown> {
  if (isAccountRequest(request)) return handleAccountRequest(pool.namespace.objects, systemClock.now().seconds, request);
  switch (request.verb) {
    case 'where':
      return whereIs(pool, request.ino, request.from);
    case 'sync':
      await pool.namespace.syncAll();
      return {};
    case 'settings':
      return { pending: (await pool.changeSettings(request.settings)).map(({ key }) => key), settings: pool.settingsStore.stored };
    case 'job':
      if (request.action === 'start') await probeDisksNow(pool);
      return pool.jobs.request(request.kind, request.action, request.options);
    case 'findings':
      return pool.check.findings(request.list, request.from);
    case 'disk-add':
    case 'disk-drain':
    case 'disk-replace':
    case 'disk-remove':
      return handleDiskRequest(pool, request);
    case 'offline':
    case 'online':
      return handleOutageRequest(pool, request);
    case 'encryption-slots':
    case 'encryption-change':
      return handleEncryptionRequest(pool, request);
    case 'class-define':
    case 'class-remove':
    case 'class-set':
    case 'class-show':
    case 'class-search':
    case 'class-group':
      return handleClassRequest(pool, request);
    case 'quota-set':
    case 'quota-clear':
    case 'quota-show':
    case 'quota-list':
      return handleQuotaRequest(pool, mountpoint, request);
    case 'lock-set':
    case 'lock-tree':
    case 'lock-show':
    case 'lock-pool':
      return handleLockRequest(pool, request);
    case 'lost-list':
    case 'lost-put-back':
    case 'lost-give-up':
      return (await import('./lost/lost-files.js')).handleLostRequest(pool, request);
    case 'bucket-create':
    case 'bucket-list':
    case 'bucket-show':
    case 'bucket-set':
    case 'bucket-delete':
      return handleS3Request(pool, accessContext(pool, s3), request);
    case 'upload-list':
    case 'upload-abort':
      return (await import('./uploads/operations.js')).handleUploadRequest(pool.namespace.objects, systemClock, request);
    case 'share-locate':
    case 'share':
    case 'policy-test':
      return handleAccessRequest(pool, s3, request);
    case 'version-locate':
    case 'version-list':
    case 'version-read':
    case 'version-restore':
    case 'version-delete':
      return handleVersionRequest(pool, request);
  }
}

/** The S3 server, its buckets and their versions, as `--json` prints them. The field names are stable. Times are seconds since 1970. */
import type { Time } from '../../base/async/clock.js';
import { resolveLimits, type Limits, type Load } from '../../frontend/s3/api/load.js';
import type { Bypass } from '../../frontend/s3/api/object-lock.js';
import type { S3Server } from '../../frontend/s3/api/server.js';
import type { Retention } from '../../namespace/api/locks.js';
import type { UploadTotals } from '../../namespace/api/object-store.js';
import { formatListen, type S3Settings } from '../../config/s3-settings.js';

export interface S3Report {
  /** The URL for clients, with the real port. Null while no server runs. */
  readonly endpoint: string | null;
  /** Why the server could not start. The daemon keeps trying. */
  readonly error: string | null;
  readonly listen: string;
  readonly cert: string | null;
  readonly key: string | null;
  readonly domain: string | null;
  readonly region: string;
  readonly signature_v2: boolean;
  readonly block_public_access: boolean;
  readonly limits: Limits;
  readonly trusted_proxies: readonly string[];
  /** Null while no server runs. */
  readonly load: Load | null;
}

/** Returns null if S3 is not enabled. */
export function s3Report(settings: S3Settings | undefined, server?: S3Server, error?: string): S3Report | null {
  if (settings === undefined) return null;
  const { tls, domain, region, signatureV2 } = settings;
  return {
    endpoint: server?.url ?? null,
    error: error ?? null,
    listen: formatListen(settings),
    cert: tls?.cert ?? null,
    key: tls?.key ?? null,
    domain: domain ?? null,
    region,
    signature_v2: signatureV2,
    block_public_access: settings.blockPublicAccess ?? false,
    limits: server?.limits ?? resolveLimits(settings.limits),
    trusted_proxies: settings.trustedProxies ?? [],
    load: server?.load ?? null,
  };
}

export interface BucketReport {
  readonly bucket: string;
  /** It is present in a cluster. */
  readonly partition?: number;
  /** The directory's path from the root of the pool, or null if the index is damaged. */
  readonly path: string | null;
  /** Null if the bucket belongs to no user. */
  readonly owner: string | null;
  /** The bucket was created for an existing directory. */
  readonly published: boolean;
  /** The owner of new files. Null if they belong to the user who stores them. */
  readonly uid: number | null;
  readonly gid: number | null;
  readonly created_at: number;
  /** Null if versioning was never enabled. */
  readonly versioning: 'enabled' | 'suspended' | null;
  /** Null without Object Lock. */
  readonly object_lock: {
    /** One of `days` and `years` is null. */
    readonly default_retention: { readonly mode: Retention['mode']; readonly days: number | null; readonly years: number | null } | null;
    readonly bypass: Bypass;
  } | null;
  /** `objects` means that the bucket is not public, but that the ACLs of some of its objects may be. */
  readonly public: 'yes' | 'objects' | 'no';
}

export interface BucketAccessReport {
  /** The document. */
  readonly policy: string | null;
  /** If the policy cannot be parsed, every request to the bucket is refused. */
  readonly policy_unreadable: boolean;
  /** A grantee is `user NAME`, `bucket-owner`, `everyone`, `authenticated` or `log-delivery`. */
  readonly acl: readonly { readonly grantee: string; readonly permission: string }[];
  readonly ownership: string | null;
  /** The Block Public Access settings that are on, for the bucket or for the server. */
  readonly public_access_blocks: readonly string[];
}

/** The unfinished uploads of a pool or a bucket. */
export interface UploadsSummary {
  readonly count: number;
  readonly bytes: number;
  /** When the oldest was started, or null if there is none. */
  readonly oldest_at: number | null;
}

export function summariseUploads(buckets: Iterable<UploadTotals | undefined>): UploadsSummary {
  let [count, bytes, oldestMs] = [0, 0, Infinity];
  for (const totals of buckets) {
    count += totals?.count ?? 0;
    bytes += totals?.bytes ?? 0;
    oldestMs = Math.min(oldestMs, totals?.oldestMs ?? Infinity);
  }
  return { count, bytes, oldest_at: count === 0 ? null : Math.floor(oldestMs / 1000) };
}

export interface ObjectPlace {
  readonly bucket: string;
  /** It is empty for the bucket's own directory. */
  readonly key: string;
}

export interface VersionReport {
  readonly key: string;
  readonly id: string;
  readonly latest: boolean;
  readonly delete_marker: boolean;
  readonly modified_at: number;
  /** Both are null for a delete marker. */
  readonly size: number | null;
  readonly etag: string | null;
  readonly retention: { readonly mode: Retention['mode']; readonly until: number } | null;
  readonly legal_hold: boolean;
}

/** The next page begins after the last item. An empty page is the last. */
export interface VersionPage {
  readonly items: readonly VersionReport[];
}

/** A range of a version's content, and the attributes of the entire version. */
export interface VersionPiece {
  readonly size: number;
  readonly etag: string;
  readonly modified: Time;
  /** In base64. */
  readonly data: string;
}

export interface Page<T> {
  readonly items: readonly T[];
  /** The value of `after` for the next page, or null after the last page. */
  readonly next: string | null;
}

/** The most items in one answer. The path of a bucket, or a role with its lists, may take several KiB. */
const PAGE_ITEMS = 100;

export function pageOf<T>(all: readonly T[], nameOf: (item: T) => string, after: string): Page<T> {
  const rest = all.filter((item) => nameOf(item) > after).sort((a, b) => (nameOf(a) < nameOf(b) ? -1 : 1));
  const last = rest.length > PAGE_ITEMS ? rest[PAGE_ITEMS - 1] : undefined;
  return { items: rest.slice(0, PAGE_ITEMS), next: last === undefined ? null : nameOf(last) };
}

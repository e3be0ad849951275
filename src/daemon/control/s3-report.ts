/** The S3 server, its keys and its buckets, as `--json` prints them. The field names are stable. Times are seconds since 1970. */
import { formatListen, type S3Settings } from '../config/s3-settings.js';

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
}

/** Returns null if S3 is not enabled. */
export function s3Report(settings: S3Settings | undefined, endpoint?: string, error?: string): S3Report | null {
  if (settings === undefined) return null;
  const { tls, domain, region, signatureV2 } = settings;
  return {
    endpoint: endpoint ?? null,
    error: error ?? null,
    listen: formatListen(settings),
    cert: tls?.cert ?? null,
    key: tls?.key ?? null,
    domain: domain ?? null,
    region,
    signature_v2: signatureV2,
  };
}

/** An access key without its secret. */
export interface KeyReport {
  readonly access_key: string;
  readonly user: string;
  readonly admin: boolean;
  readonly uid: number;
  readonly gid: number;
  readonly created_at: number;
}

export interface NewKeyReport extends KeyReport {
  readonly secret_key: string;
}

export interface BucketReport {
  readonly bucket: string;
  /** The directory's path from the root of the pool, or null if the index is damaged. */
  readonly path: string | null;
  /** Null if only admins can use the bucket. */
  readonly owner: string | null;
  /** The bucket was created for an existing directory. */
  readonly published: boolean;
  /** The owner of new files. Null if they belong to the user who stores them. */
  readonly uid: number | null;
  readonly gid: number | null;
  readonly created_at: number;
}

export interface Page<T> {
  readonly items: readonly T[];
  /** The value of `after` for the next page, or null after the last page. */
  readonly next: string | null;
}

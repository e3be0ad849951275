/** The S3 server, the console and unfinished uploads, as `--json` prints them. The field names are stable. */
import * as v from 'valibot';
import { about, text, flag, count, texts, type Infer } from '../../../base/data/schemas.js';
import type { ConsoleSettings } from '../../../pool/config/console-settings.js';
import { formatListen, type S3Settings, type WebsiteSettings } from '../../../pool/config/s3-settings.js';
import { resolveLimits, LIMIT_NAMES } from '../../../frontend/s3/api/load.js';
import type { ServerFigures } from '../../../frontend/s3/api/server.js';
import type { UploadTotals } from '../../../engine/namespace/api/object-store.js';

export const websiteServerReportSchema = v.object({
  url: about(
    'The address that the server listens on, with the real port. Null while no server runs.',
    v.nullable(text),
  ),
  sites: about(
    'The URL of a website, with BUCKET for the name of its bucket. Null while no server runs.',
    v.nullable(text),
  ),
  error: about('Why the server could not start. The daemon keeps trying.', v.nullable(text)),
  listen: text,
  cert: v.nullable(text),
  key: v.nullable(text),
  domain: v.nullable(text),
});
export type WebsiteServerReport = Infer<typeof websiteServerReportSchema>;

/** Describes the server of websites for the status. Returns null if websites are not enabled. */
export function websiteServerReport(
  settings: WebsiteSettings | undefined,
  url?: string,
  error?: string,
): WebsiteServerReport | null {
  if (settings === undefined) return null;
  const { tls, domain } = settings;
  return {
    url: url ?? null,
    sites: url?.replace(/\/\/.*:/, `//BUCKET.${domain ?? 'localhost'}:`) ?? null,
    error: error ?? null,
    listen: formatListen(settings),
    cert: tls?.cert ?? null,
    key: tls?.key ?? null,
    domain: domain ?? null,
  };
}

export const s3ReportSchema = v.object({
  endpoint: about('The URL for clients, with the real port. Null while no server runs.', v.nullable(text)),
  error: about('Why the server could not start. The daemon keeps trying.', v.nullable(text)),
  listen: text,
  cert: v.nullable(text),
  key: v.nullable(text),
  domain: v.nullable(text),
  region: text,
  signature_v2: flag,
  compat: about('The server whose defaults apply. It is absent for those of AWS.', v.optional(v.literal('minio'))),
  block_public_access: flag,
  public_acls: about('Present if public ACLs take effect in all buckets.', v.optional(v.literal(true))),
  limits: v.object(v.entriesFromList(LIMIT_NAMES, count)),
  trusted_proxies: texts,
  website: about('The server of websites, if it is enabled.', v.optional(websiteServerReportSchema)),
  workers: about(
    'The processes that serve the requests. It is absent while no server runs, and for a node of a cluster.',
    v.optional(
      v.object({
        wanted: count,
        pids: about('The process ids of those that run.', v.array(count)),
        replaced: about('Counts those that have ended unasked since the server started.', count),
      }),
    ),
  ),
  unconfirmed: about(
    'After a change in a cluster: the running nodes that have not confirmed it. It is absent if all have.',
    v.optional(v.array(v.object({ node: text, reason: text }))),
  ),
  load: about(
    'Null while no server runs.',
    v.nullable(
      v.object({
        connections: count,
        requests: count,
        refusals: v.object(v.entriesFromList([...LIMIT_NAMES, 'memory', 'timeout'], count)),
      }),
    ),
  ),
});
export type S3Report = Infer<typeof s3ReportSchema>;

/** Describes the S3 server for the status. Returns null if S3 is not enabled. */
export function s3Report(settings: S3Settings | undefined, server?: ServerFigures, error?: string): S3Report | null {
  if (settings === undefined) return null;
  const { tls, domain, region, signatureV2, compat } = settings;
  const workers = server?.workers;
  return {
    endpoint: server?.url ?? null,
    error: error ?? null,
    listen: formatListen(settings),
    cert: tls?.cert ?? null,
    key: tls?.key ?? null,
    domain: domain ?? null,
    region,
    signature_v2: signatureV2 || compat === 'minio',
    ...(compat && { compat }),
    block_public_access: settings.blockPublicAccess ?? false,
    ...(settings.publicAcls === true && { public_acls: true }),
    limits: server?.limits ?? resolveLimits(settings.limits),
    trusted_proxies: settings.trustedProxies ?? [],
    ...(workers && { workers: { wanted: workers.wanted, pids: [...workers.pids], replaced: workers.replaced } }),
    load: server?.load ?? null,
  };
}

/** The unfinished uploads of a pool or a bucket. */
export const uploadsSummarySchema = v.object({
  count,
  bytes: count,
  oldest_at: about('When the oldest was started, or null if there is none.', v.nullable(count)),
});
export type UploadsSummary = Infer<typeof uploadsSummarySchema>;

export function summariseUploads(buckets: Iterable<UploadTotals | undefined>): UploadsSummary {
  let uploads = 0;
  let bytes = 0;
  let oldestMs = Infinity;
  for (const totals of buckets) {
    uploads += totals?.count ?? 0;
    bytes += totals?.bytes ?? 0;
    oldestMs = Math.min(oldestMs, totals?.oldestMs ?? Infinity);
  }
  return { count: uploads, bytes, oldest_at: uploads === 0 ? null : Math.floor(oldestMs / 1000) };
}

export const consoleReportSchema = v.object({
  url: about('With the real port. Null while no server runs.', v.nullable(text)),
  error: about('Why the server could not start. The daemon keeps trying.', v.nullable(text)),
  listen: text,
  cert: v.nullable(text),
  key: v.nullable(text),
  domains: texts,
  trusted_proxies: texts,
  metrics_token: about('Whether a token for /metrics exists.', flag),
});
export type ConsoleReport = Infer<typeof consoleReportSchema>;

/** Describes the console's server for the status. Returns null if the console is not enabled. */
export function consoleReport(
  settings: ConsoleSettings | undefined,
  url?: string,
  error?: string,
): ConsoleReport | null {
  if (settings === undefined) return null;
  const { tls, domains = [], trustedProxies = [], metricsTokenSha256 } = settings;
  return {
    url: url ?? null,
    error: error ?? null,
    listen: formatListen(settings),
    cert: tls?.cert ?? null,
    key: tls?.key ?? null,
    domains,
    trusted_proxies: trustedProxies,
    metrics_token: metricsTokenSha256 !== undefined,
  };
}

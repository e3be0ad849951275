/** Describes the S3 server, its limits, its load and the unfinished uploads for `ostraka status`. */
import { plural } from '../../base/plural.js';
import { formatMoment } from '../../base/values/moment.js';
import { formatBytes } from '../../base/values/size.js';
import { LIMIT_NAMES, resolveLimits } from '../../frontend/s3/api/load.js';
import type { S3Report, UploadsSummary } from '../../monitoring/api/server-report.js';

const list = (counts: readonly (readonly [string, number])[]): string =>
  counts.map(([name, count]) => `${name.replaceAll('_', '-')} ${count}`).join(', ');

/** Returns the label and the text of each line. Limits that have their defaults are left out. */
export function s3Fields({ endpoint, listen, limits, trusted_proxies: proxies, load }: S3Report): [string, string][] {
  const fields: [string, string][] = [['s3', endpoint ?? `enabled for ${listen}, not running`]];
  const defaults = resolveLimits();
  const changed = LIMIT_NAMES.filter((name) => limits[name] !== defaults[name]).map((name) => [name, limits[name]] as const);
  if (changed.length > 0) fields.push(['s3 limits', list(changed)]);
  if (proxies.length > 0) fields.push(['s3 proxies', proxies.join(', ')]);
  if (load === null) return fields;
  fields.push(['s3 load', `${plural(load.connections, 'connection')}, ${plural(load.requests, 'request')} in flight`]);
  const refusals = Object.entries(load.refusals).filter(([, count]) => count > 0);
  if (refusals.length > 0) fields.push(['s3 refused', list(refusals)]);
  return fields;
}

/** Returns the label and the text of one line, if there are uploads. */
export function uploadFields({ uploads }: { readonly uploads?: UploadsSummary }): [string, string][] {
  const { count = 0, bytes = 0, oldest_at: oldest = null } = uploads ?? {};
  if (oldest === null) return [];
  return [['uploads', `${count} unfinished, holding ${formatBytes(bytes)}; the oldest was started at ${formatMoment(oldest * 1000)}`]];
}

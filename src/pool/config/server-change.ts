/**
 * A change of some settings of the S3 server, the console or the server of websites. A field that is absent keeps its
 * setting, and null removes it (I20).
 */
import * as v from 'valibot';
import { integer, type Infer } from '../../base/data/schemas.js';
import { LIMIT_NAMES } from '../../frontend/s3/api/load.js';
import { consoleSettingsSchema } from './console-settings.js';
import { s3SettingsSchema, type Listening, type S3Settings } from './s3-settings.js';

const s3 = s3SettingsSchema.entries;

export const serverChangeSchema = v.strictObject({
  host: v.optional(s3.host),
  port: v.optional(s3.port),
  tls: v.nullish(s3.tls.wrapped),
  domain: v.nullish(s3.domain.wrapped),
  domains: v.nullish(consoleSettingsSchema.entries.domains.wrapped),
  region: v.optional(s3.region),
  signatureV2: v.optional(s3.signatureV2),
  compat: v.nullish(s3.compat.wrapped),
  blockPublicAccess: v.nullish(v.literal(true)),
  publicAcls: v.nullish(v.literal(true)),
  limits: v.optional(v.strictObject(v.entriesFromList(LIMIT_NAMES, v.nullish(integer(1))))),
  trustedProxies: v.nullish(s3.trustedProxies.wrapped),
  workers: v.nullish(s3.workers.wrapped),
});
export type ServerChange = Infer<typeof serverChangeSchema>;

function patched<T extends object>(before: T, patch: object): T {
  const named = Object.entries(patch).filter(([, value]) => value !== undefined);
  const merged = Object.entries({ ...before, ...Object.fromEntries(named) });
  return Object.fromEntries(merged.filter(([, value]) => value !== null && value !== undefined)) as T;
}

/**
 * Returns a server's settings after a change.
 * @param change it must name only settings that this kind of server has
 */
export function withServerChange<T extends Listening & Pick<S3Settings, 'limits'>>(before: T, change: ServerChange): T {
  const limits = patched(before.limits ?? {}, change.limits ?? {});
  const hasLimits = Object.keys(limits).length > 0;
  return patched(before, { ...change, limits: hasLimits ? limits : null });
}

/** A bucket's website configuration. It is stored as the JSON that the AWS CLI takes. */
import * as v from 'valibot';
import type { Infer } from '../../../base/data/schemas.js';
import { WEBSITE_SETTING } from '../../../engine/namespace/api/access-settings.js';
import type { Bucket } from '../../../engine/namespace/api/object-store.js';
import { S3Error } from '../protocol/errors.js';

/** Both limits are those of AWS. */
const RULES_MAX = 50;
const KEY_CHARS_MAX = 1024;

const text = v.pipe(v.string(), v.maxLength(KEY_CHARS_MAX, `can have at most ${KEY_CHARS_MAX} characters`));
const Protocol = v.optional(v.picklist(['http', 'https'], 'must be http or https'));
/** As on AWS, a path may follow the name. */
const HostName = v.pipe(
  text,
  v.regex(/^([\w.-]+|\[[\dA-Fa-f:.]+\])(:\d{1,5})?(\/[!-~]*)?$/, 'must be a host name without a scheme'),
);
const status = (pattern: RegExp, rule: string) =>
  v.optional(v.pipe(v.string('must be a number in quotes'), v.regex(pattern, rule)));
const hasField = (fields: object): boolean => Object.values(fields).some((value) => value !== undefined);
const fields = <Entries extends v.ObjectEntries>(entries: Entries) =>
  v.strictObject(entries, ({ expected }) => {
    if (expected === 'never') return 'is not known';
    return expected === 'Object' ? 'must be an object' : 'is missing';
  });

const conditionSchema = fields({
  KeyPrefixEquals: v.optional(text),
  HttpErrorCodeReturnedEquals: status(/^[45]\d\d$/, 'must be a status from 400 to 599'),
});
const redirectSchema = fields({
  Protocol,
  HostName: v.optional(HostName),
  ReplaceKeyPrefixWith: v.optional(text),
  ReplaceKeyWith: v.optional(text),
  HttpRedirectCode: status(/^30[1-578]$/, 'must be 301, 302, 303, 304, 305, 307 or 308'),
});
const ruleSchema = fields({ Condition: v.optional(conditionSchema), Redirect: redirectSchema });

export const websiteSchema = fields({
  RedirectAllRequestsTo: v.optional(fields({ HostName, Protocol })),
  IndexDocument: v.optional(fields({ Suffix: v.pipe(text, v.regex(/^[^/]+$/, 'must be a name without a slash')) })),
  ErrorDocument: v.optional(fields({ Key: v.pipe(text, v.nonEmpty('must not be empty')) })),
  RoutingRules: v.optional(v.pipe(v.array(ruleSchema), v.maxLength(RULES_MAX, `can have at most ${RULES_MAX} rules`))),
});
export type Website = Infer<typeof websiteSchema>;
export type RoutingRule = Infer<typeof ruleSchema>;

function faultOf({ RedirectAllRequestsTo: all, ...others }: Website): string | undefined {
  if (all !== undefined) {
    return hasField(others) ? 'RedirectAllRequestsTo cannot be combined with documents or routing rules' : undefined;
  }
  if (others.IndexDocument === undefined) return 'it needs an IndexDocument or RedirectAllRequestsTo';
  for (const { Condition, Redirect } of others.RoutingRules ?? []) {
    if (Condition !== undefined && !hasField(Condition)) return 'a Condition must not be empty';
    if (!hasField(Redirect)) return 'a Redirect must not be empty';
    if (Redirect.ReplaceKeyWith !== undefined && Redirect.ReplaceKeyPrefixWith !== undefined) {
      return 'a Redirect cannot have both ReplaceKeyWith and ReplaceKeyPrefixWith';
    }
  }
  return undefined;
}

/**
 * Validates a website configuration, and returns it.
 * @throws S3Error InvalidArgument, or InvalidRequest for a routing rule
 */
export function validWebsite(given: unknown): Website {
  const { success, output, issues } = v.safeParse(websiteSchema, given);
  const fault = success ? faultOf(output) : `${v.getDotPath(issues[0])?.slice(0, 200) ?? 'it'} ${issues[0].message}`;
  if (success && fault === undefined) return output;
  const code = /Protocol|Code|^a /.test(fault ?? '') ? 'InvalidRequest' : 'InvalidArgument';
  throw new S3Error(code, `The website configuration is not valid: ${fault ?? ''}.`);
}

/** A received bucket can have any text as its setting. What is not valid serves nothing. */
const storedSchema = v.fallback(v.optional(v.pipe(v.string(), v.parseJson(), websiteSchema)), undefined);
/** The store replaces a bucket's settings when they change. */
const parsed = new WeakMap<Bucket['settings'], Website | undefined>();

export function readWebsite({ settings }: Bucket): Website | undefined {
  if (!parsed.has(settings)) {
    const website = v.parse(storedSchema, settings.get(WEBSITE_SETTING));
    parsed.set(settings, website && faultOf(website) === undefined ? website : undefined);
  }
  return parsed.get(settings);
}

/** Returns the website configuration of a bucket that must have one. @throws S3Error NoSuchWebsiteConfiguration */
export function requiredWebsite(bucket: Bucket): Website {
  const website = readWebsite(bucket);
  if (website === undefined) {
    throw new S3Error('NoSuchWebsiteConfiguration', undefined, { fields: { BucketName: bucket.name } });
  }
  return website;
}

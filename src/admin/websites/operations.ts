/** The operations on the website configurations of buckets. */
import * as v from 'valibot';
import { about, flag, type Infer, text, texts } from '../../base/data/schemas.js';
import { asOperatingError, refuse } from '../../base/errors.js';
import { validWebsite, readWebsite, websiteSchema } from '../../frontend/s3/website/configuration.js';
import { ACCESS_SETTINGS, obeysFilePermissions, WEBSITE_SETTING } from '../../engine/namespace/api/access-settings.js';
import { isFileForbidden, type Bucket } from '../../engine/namespace/api/object-store.js';
import { bucketNamed } from '../../pool/lifecycle/bucket-names.js';
import type { OperationContext } from '../api/operation-context.js';
import { ofBucket, operation } from '../api/operation.js';

/** A report looks at this many keys, and names this many private ones. */
const EXAMINED_KEYS_MAX = 10_000;
const NAMED_KEYS_MAX = 10;

const privateFilesSchema = v.object({
  served: flag,
  keys: about('The first few.', texts),
  complete: about('There are no others.', flag),
});
const reportSchema = v.object({
  bucket: text,
  website: about(
    'The configuration in the JSON of the AWS CLI, or null if the bucket has none.',
    v.nullable(websiteSchema),
  ),
  private: about('Neither a policy nor an ACL lets a visitor read objects.', flag),
  private_files: about('The files that other users may not read in the mount.', v.optional(privateFilesSchema)),
});
export type WebsiteReport = Infer<typeof reportSchema>;

async function privateFilesOf(
  { store, clock }: OperationContext,
  bucket: Bucket,
): Promise<Infer<typeof privateFilesSchema>> {
  const found = {
    served: !obeysFilePermissions(bucket, 'public'),
    keys: [] as string[],
    complete: true,
  };
  const asVisitor = { ...bucket, requester: 'public' } as const;
  let after: string | undefined = '';
  let examined = 0;
  while (after !== undefined) {
    const page = await store.list(bucket, { prefix: '', delimiter: '', after, limit: 100 });
    for (const { key } of page.objects) {
      examined++;
      if (examined > EXAMINED_KEYS_MAX || found.keys.length === NAMED_KEYS_MAX) return { ...found, complete: false };
      const answer = await store.head(asVisitor, key).catch(asOperatingError);
      if (isFileForbidden(answer)) found.keys.push(key);
      else found.complete &&= answer !== undefined && !(answer instanceof Error);
    }
    after = page.next;
    await clock.yield();
  }
  return found;
}

async function reportOf(context: OperationContext, bucket: Bucket): Promise<WebsiteReport> {
  const { exposures } = await import('../buckets/bucket-access.js');
  const website = readWebsite(bucket) ?? null;
  const files = website === null ? {} : { private_files: await privateFilesOf(context, bucket) };
  const exposure = await exposures(context, [bucket]);
  return { bucket: bucket.name, website, ...files, private: exposure.get(bucket) === 'no' };
}

function parseJson(document: string): unknown {
  try {
    return JSON.parse(document);
  } catch (thrown) {
    return refuse('EINVAL', `the website configuration is not JSON: ${asOperatingError(thrown).message}`);
  }
}

export const websiteOperations = [
  operation({
    name: 'website-list',
    summary: 'List the buckets that are websites',
    access: 'console',
    changes: false,
    request: {},
    answer: texts,
    route: { merge: (lists) => [...new Set(lists.flat())].sort() },
    run: ({ store }) =>
      store.buckets.all().flatMap(({ name, settings }) => (settings.has(WEBSITE_SETTING) ? name : [])),
  }),
  operation({
    name: 'website-show',
    summary: 'Show the website configuration of a bucket',
    access: 'console',
    changes: false,
    request: { bucket: text },
    answer: reportSchema,
    route: ofBucket,
    run: (context, { bucket }) => reportOf(context, bucketNamed(context.store, bucket)),
  }),
  operation({
    name: 'website-set',
    summary: 'Store the website configuration of a bucket; without `document`, remove it',
    access: 'console',
    changes: true,
    request: {
      bucket: text,
      document: about('The configuration, as the JSON text that the AWS CLI takes.', v.optional(text)),
      servePrivateFiles: about(
        'Whether visitors get the files that other users may not read in the mount. ' +
          'Without `document`, only this changes.',
        v.optional(flag),
      ),
    },
    answer: reportSchema,
    route: ofBucket,
    audit: { fields: ['bucket', 'servePrivateFiles'], answer: ['website'] },
    run: async (context, { bucket, document, servePrivateFiles: serves }) => {
      const { store } = context;
      const stored = document === undefined ? undefined : JSON.stringify(validWebsite(parseJson(document)));
      if (serves !== undefined) {
        await store.buckets.configure(
          bucketNamed(store, bucket),
          ACCESS_SETTINGS.privateFiles,
          serves ? 'serve' : 'refuse',
        );
      }
      if (stored !== undefined || serves === undefined) {
        await store.buckets.configure(bucketNamed(store, bucket), WEBSITE_SETTING, stored);
      }
      return reportOf(context, bucketNamed(store, bucket));
    },
  }),
];

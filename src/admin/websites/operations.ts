/** The operations on the website configurations of buckets. */
import * as v from 'valibot';
import { about, flag, type Infer, text, texts } from '../../base/data/schemas.js';
import { asOperatingError, refuse } from '../../base/errors.js';
import { validWebsite, WEBSITE_SETTING, websiteOf, websiteSchema } from '../../frontend/s3/website/configuration.js';
import type { Bucket } from '../../namespace/api/object-store.js';
import { bucketNamed } from '../../pool/lifecycle/bucket-names.js';
import type { Host } from '../api/host.js';
import { ofBucket, operation } from '../api/operation.js';

const reportSchema = v.object({
  bucket: text,
  website: about('The configuration in the JSON of the AWS CLI, or null if the bucket has none.', v.nullable(websiteSchema)),
  private: about('Neither a policy nor an ACL lets a visitor read objects.', flag),
});
export type WebsiteReport = Infer<typeof reportSchema>;

async function reportOf(host: Host, bucket: Bucket): Promise<WebsiteReport> {
  const { exposures } = await import('../buckets/bucket-access.js');
  return { bucket: bucket.name, website: websiteOf(bucket) ?? null, private: (await exposures(host, [bucket])).get(bucket) === 'no' };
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
    run: ({ store }) => store.buckets.all().flatMap(({ name, settings }) => (settings.has(WEBSITE_SETTING) ? name : [])),
  }),
  operation({
    name: 'website-show',
    summary: 'Show the website configuration of a bucket',
    access: 'console',
    changes: false,
    request: { bucket: text },
    answer: reportSchema,
    route: ofBucket,
    run: (host, { bucket }) => reportOf(host, bucketNamed(host.store, bucket)),
  }),
  operation({
    name: 'website-set',
    summary: 'Store the website configuration of a bucket; without `document`, remove it',
    access: 'console',
    changes: true,
    request: { bucket: text, document: about('The configuration, as the JSON text that the AWS CLI takes.', v.optional(text)) },
    answer: reportSchema,
    route: ofBucket,
    audit: { fields: ['bucket'], answer: ['website'] },
    run: async (host, { bucket, document }) => {
      const { store } = host;
      const stored = document === undefined ? undefined : JSON.stringify(validWebsite(parseJson(document)));
      await store.buckets.configure(bucketNamed(store, bucket), WEBSITE_SETTING, stored);
      return reportOf(host, bucketNamed(store, bucket));
    },
  }),
];

/**
 * Connects the rules of the S3 API with targets. Clients check the form of an ARN, each in its own way, so several
 * forms are accepted.
 */
import { asOperatingError } from '../../../base/errors.js';
import { targetArn, type OutboxRules } from '../../../engine/namespace/api/outbox.js';
import type { NamedTarget } from '../api/store.js';
import { type BucketCall, invalidArgument } from '../calls/call.js';
import { S3Error } from '../protocol/errors.js';

/**
 * Returns the name of the target that an ARN refers to, which the store then checks. The name may be the fifth field,
 * as in our ARNs and MinIO's, or the last, as in those of AWS. The ARN of a bucket may also name the bucket of an S3
 * target.
 * @throws S3Error InvalidArgument
 */
export function targetNamed(arn: string, element: string, targets: readonly NamedTarget[], bucket: string): string {
  const [scheme, , service, , fifth, ...rest] = arn.split(':');
  if (scheme !== 'arn' || fifth === undefined || arn.length > 2048) {
    throw invalidArgument(element, arn.slice(0, 200), `must be the ARN of a target, such as ${targetArn('NAME')}`);
  }
  const last = rest.at(-1) ?? fifth;
  const usable = targets.filter(({ buckets }) => buckets.length === 0 || buckets.includes(bucket));
  const atBucket = service === 's3' ? usable.filter(({ destination }) => destination === last) : [];
  const byName = (name: string): string | undefined => usable.find((each) => each.name === name)?.name;
  return (
    byName(fifth) ??
    byName(last) ??
    (atBucket.length === 1 ? atBucket[0]?.name : undefined) ??
    (/^\d*$/.test(fifth) ? last : fifth)
  );
}

/** Stores the notification or replication rules of a bucket. @throws S3Error InvalidArgument */
export async function storeRules({ store, bucket }: BucketCall, rules: Partial<OutboxRules>): Promise<void> {
  await store.outbox
    .setRules(bucket, () => rules)
    .catch((thrown: unknown) => {
      const { code, message, hint = '' } = asOperatingError(thrown);
      if (code === 'EINVAL') {
        throw new S3Error('InvalidArgument', `The configuration is not valid: ${message}. ${hint}`.trim());
      }
      throw thrown;
    });
}

/** The options of `ostraka bucket` for a bucket's policy and public access, and the words for their state. */
import type { Command } from 'commander';
import type { BucketReport, BucketAccessReport } from '../../admin/buckets/reports.js';
import type { Output } from '../shared/output.js';
import { formatNames } from './account-command.js';
import { readDocument } from './policy-document.js';

export interface AccessArguments {
  readonly policy?: string | false;
  readonly private?: boolean;
}

interface AccessChange {
  readonly policy: string | null | undefined;
  readonly private: boolean | undefined;
}

const EXPOSURES: Readonly<Record<BucketReport['public'], string>> = {
  yes: "The bucket's policy or ACL gives access to the public.",
  objects: 'The bucket is not public, but the ACLs of some of its objects may be.',
  no: 'Nothing in the bucket is public.',
};

export function addAccessOptions(command: Command): void {
  command
    .option('--policy <FILE>', "replace the bucket's policy; - is standard input")
    .option('--no-policy', "remove the bucket's policy")
    .option('--private', "remove the bucket's ACL, and switch all of Block Public Access on")
    .option('--no-private', "switch the bucket's Block Public Access off");
}

/** Returns undefined if none of the options is given. */
export async function parseAccess({ policy, private: isPrivate }: AccessArguments): Promise<AccessChange | undefined> {
  if (policy === undefined) return isPrivate === undefined ? undefined : { policy, private: isPrivate };
  return { policy: policy === false ? null : await readDocument(policy), private: isPrivate };
}

export function printAccessChange(output: Output, bucket: BucketReport, change: AccessChange): void {
  if (change.policy !== undefined) output.line(`${change.policy === null ? 'Removed' : 'Stored'} the policy of bucket "${bucket.bucket}".`);
  if (change.private !== undefined)
    output.line(`The bucket's Block Public Access is ${change.private ? 'on, and its ACL is private' : 'off'}.`);
  output.line(EXPOSURES[bucket.public]);
}

export function printAccess(output: Output, bucket: BucketReport & BucketAccessReport): void {
  const disabled = bucket.ownership === 'BucketOwnerEnforced';
  output.field('public', `${bucket.public}. ${EXPOSURES[bucket.public]}`);
  output.field('blocks', formatNames(bucket.public_access_blocks));
  output.field('ownership', bucket.ownership ?? '-');
  output.field('acl', disabled ? 'disabled' : formatNames(bucket.acl.map(({ grantee, permission }) => `${permission} for ${grantee}`)));
  output.field('policy', bucket.policy === null ? '-' : 'as follows');
  if (bucket.policy !== null) output.fileText(bucket.policy.replaceAll('\r\n', '\n').trimEnd());
  if (bucket.policy_unreadable)
    output.warning('the policy cannot be read, so every request is refused; use "ostraka bucket set" with --policy or --no-policy');
}

/**
 * The identity policies that every pool has. This file imports nothing, so that the daemon can load it without the S3
 * server.
 */

const LIST = ['s3:ListAllMyBuckets', 's3:ListBucket', 's3:ListBucketVersions', 's3:ListBucketMultipartUploads'];

/** Clients ask for these settings before they use a bucket. The bucket's policy and ACL are not among them. */
const READ_SETTINGS = [
  's3:GetBucketLocation',
  's3:GetBucketVersioning',
  's3:GetBucketObjectLockConfiguration',
  's3:GetBucketTagging',
  's3:GetBucketCORS',
];

const READ = [
  's3:GetObject',
  's3:GetObjectVersion',
  's3:GetObjectAttributes',
  's3:GetObjectVersionAttributes',
  's3:GetObjectTagging',
  's3:GetObjectVersionTagging',
  's3:GetObjectAcl',
  's3:GetObjectVersionAcl',
  's3:GetObjectRetention',
  's3:GetObjectLegalHold',
];

const UPLOAD = ['s3:PutObject', 's3:AbortMultipartUpload', 's3:ListMultipartUploadParts'];
const DELETE = ['s3:DeleteObject', 's3:DeleteObjectVersion'];
const TAG = [
  's3:PutObjectTagging',
  's3:PutObjectVersionTagging',
  's3:DeleteObjectTagging',
  's3:DeleteObjectVersionTagging',
];

function allow(Sid: string, Action: string | readonly string[], Condition?: object): object {
  return { Sid, Effect: 'Allow', Action, Resource: '*', Condition };
}

function policy(...Statement: object[]): string {
  return JSON.stringify({ Version: '2012-10-17', Statement }, undefined, 2);
}

const READING = [allow('List', LIST), allow('ReadBucketSettings', READ_SETTINGS), allow('Read', READ)];

/** s3cmd sets the ACL of every copy. A writer could also make an object private by replacing it. */
const KEEP_PRIVATE = allow('KeepPrivate', 's3:PutObjectAcl', { StringEquals: { 's3:x-amz-acl': 'private' } });

/** Maps each policy's name to its JSON text. */
export const BUILT_IN_POLICIES: ReadonlyMap<string, string> = new Map([
  ['admin', policy(allow('Everything', '*'))],
  ['read-write', policy(...READING, allow('Upload', UPLOAD), allow('Delete', DELETE), allow('Tag', TAG), KEEP_PRIVATE)],
  ['read-only', policy(...READING)],
  ['write-only', policy(allow('Upload', UPLOAD), allow('FindRegion', 's3:GetBucketLocation'))],
  [
    'own-buckets',
    // Without s3:ListAllMyBuckets, ListBuckets shows users only their own buckets.
    policy(
      allow('CreateBuckets', 's3:CreateBucket'),
      allow('UseOwnBuckets', 's3:*', { StringEquals: { 'ostraka:BucketOwner': '${aws:username}' } }),
    ),
  ],
]);

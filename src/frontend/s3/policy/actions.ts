/** The actions that a policy may name. */

const BY_TARGET = {
  service: ['s3:ListAllMyBuckets', 's3:ListenNotification', 'sts:GetSessionToken'],
  role: ['sts:AssumeRole'],
  bucket: [
    's3:CreateBucket',
    's3:DeleteBucket',
    's3:ListBucket',
    's3:ListBucketVersions',
    's3:ListBucketMultipartUploads',
    's3:GetBucketLocation',
    's3:GetBucketAcl',
    's3:PutBucketAcl',
    's3:GetBucketPolicy',
    's3:PutBucketPolicy',
    's3:DeleteBucketPolicy',
    's3:GetBucketPolicyStatus',
    's3:GetBucketPublicAccessBlock',
    's3:PutBucketPublicAccessBlock',
    's3:GetBucketOwnershipControls',
    's3:PutBucketOwnershipControls',
    's3:GetBucketCORS',
    's3:PutBucketCORS',
    's3:GetBucketTagging',
    's3:PutBucketTagging',
    's3:GetBucketVersioning',
    's3:PutBucketVersioning',
    's3:GetBucketObjectLockConfiguration',
    's3:PutBucketObjectLockConfiguration',
    's3:GetAccelerateConfiguration',
    's3:GetEncryptionConfiguration',
    's3:PutEncryptionConfiguration',
    's3:GetLifecycleConfiguration',
    's3:PutLifecycleConfiguration',
    's3:GetReplicationConfiguration',
    's3:GetBucketLogging',
    's3:GetBucketNotification',
    's3:GetBucketRequestPayment',
    's3:GetBucketWebsite',
    's3:PutBucketWebsite',
    's3:DeleteBucketWebsite',
    's3:PutBucketNotification',
    's3:PutReplicationConfiguration',
    's3:ListenBucketNotification',
    's3:ForceDeleteBucket',
  ],
  object: [
    's3:GetObject',
    's3:GetObjectVersion',
    's3:PutObject',
    's3:DeleteObject',
    's3:DeleteObjectVersion',
    's3:AbortMultipartUpload',
    's3:ListMultipartUploadParts',
    's3:GetObjectAttributes',
    's3:GetObjectVersionAttributes',
    's3:GetObjectAcl',
    's3:GetObjectVersionAcl',
    's3:PutObjectAcl',
    's3:PutObjectVersionAcl',
    's3:GetObjectTagging',
    's3:GetObjectVersionTagging',
    's3:PutObjectTagging',
    's3:PutObjectVersionTagging',
    's3:DeleteObjectTagging',
    's3:DeleteObjectVersionTagging',
    's3:GetObjectRetention',
    's3:PutObjectRetention',
    's3:GetObjectLegalHold',
    's3:PutObjectLegalHold',
    's3:BypassGovernanceRetention',
    's3:ReplicateObject',
    's3:ReplicateDelete',
    's3:ReplicateTags',
  ],
} as const;

type ResourceKind = keyof typeof BY_TARGET;

/** An action that an operation of this server needs. */
export type PolicyAction = (typeof BY_TARGET)[ResourceKind][number];

export const ACTIONS: readonly PolicyAction[] = Object.values(BY_TARGET).flat();

/**
 * The other actions of Amazon S3. Policies from the manuals of S3 clients list some, so they are accepted, but they
 * have no effect.
 */
export const FOREIGN_ACTIONS: readonly string[] = `
  AssociateAccessGrantsIdentityCenter CreateAccessGrant CreateAccessGrantsInstance CreateAccessGrantsLocation CreateAccessPoint
  CreateAccessPointForObjectLambda CreateBucketMetadataTableConfiguration CreateJob CreateMultiRegionAccessPoint CreateStorageLensGroup
  DeleteAccessGrant DeleteAccessGrantsInstance DeleteAccessGrantsInstanceResourcePolicy DeleteAccessGrantsLocation DeleteAccessPoint
  DeleteAccessPointForObjectLambda DeleteAccessPointPolicy DeleteAccessPointPolicyForObjectLambda DeleteBucketMetadataTableConfiguration
  DeleteJobTagging DeleteMultiRegionAccessPoint DeleteStorageLensConfiguration DeleteStorageLensConfigurationTagging
  DeleteStorageLensGroup DescribeJob DescribeMultiRegionAccessPointOperation DissociateAccessGrantsIdentityCenter GetAccessGrant
  GetAccessGrantsInstance GetAccessGrantsInstanceForPrefix GetAccessGrantsInstanceResourcePolicy GetAccessGrantsLocation GetAccessPoint
  GetAccessPointConfigurationForObjectLambda GetAccessPointForObjectLambda GetAccessPointPolicy GetAccessPointPolicyForObjectLambda
  GetAccessPointPolicyStatus GetAccessPointPolicyStatusForObjectLambda GetAccountPublicAccessBlock GetAnalyticsConfiguration GetBucketAbac
  GetBucketMetadataTableConfiguration GetDataAccess GetIntelligentTieringConfiguration GetInventoryConfiguration GetJobTagging
  GetMetricsConfiguration GetMultiRegionAccessPoint GetMultiRegionAccessPointPolicy GetMultiRegionAccessPointPolicyStatus
  GetMultiRegionAccessPointRoutes GetObjectTorrent GetObjectVersionForReplication GetObjectVersionTorrent GetStorageLensConfiguration
  GetStorageLensConfigurationTagging GetStorageLensDashboard GetStorageLensGroup InitiateReplication ListAccessGrants
  ListAccessGrantsInstances ListAccessGrantsLocations ListAccessPoints ListAccessPointsForObjectLambda ListCallerAccessGrants ListJobs
  ListMultiRegionAccessPoints ListStorageLensConfigurations ListStorageLensGroups ListTagsForResource ObjectOwnerOverrideToBucketOwner
  PauseReplication PutAccelerateConfiguration PutAccessGrantsInstanceResourcePolicy PutAccessPointConfigurationForObjectLambda
  PutAccessPointPolicy PutAccessPointPolicyForObjectLambda PutAccessPointPublicAccessBlock PutAccountPublicAccessBlock
  PutAnalyticsConfiguration PutBucketAbac PutBucketLogging PutBucketRequestPayment
  PutIntelligentTieringConfiguration PutInventoryConfiguration PutJobTagging
  PutMetricsConfiguration PutMultiRegionAccessPointPolicy PutStorageLensConfiguration
  PutStorageLensConfigurationTagging RestoreObject SubmitMultiRegionAccessPointRoutes
  TagResource UntagResource UpdateAccessGrantsLocation UpdateBucketMetadataInventoryTableConfiguration
  UpdateBucketMetadataJournalTableConfiguration UpdateJobPriority UpdateJobStatus UpdateObjectEncryption UpdateStorageLensGroup`
  .trim()
  .split(/\s+/)
  .map((name) => `s3:${name}`)
  // The next two operations need no permission, but policies often list them.
  .concat('sts:GetCallerIdentity', 'sts:AssumeRoleWithWebIdentity');

/** The actions of S3 that only MinIO has. They have no effect either. */
export const MINIO_ACTIONS: readonly string[] = `
  DeleteBucketCors DeleteObjectAnnotation GetBucketQOS GetObjectAnnotation GetObjectVersionAnnotationForReplication HeadBucket
  ListObjectAnnotations PutBucketQOS PutObjectAnnotation PutObjectFanOut ReplicateObjectAnnotation ResetBucketReplicationState`
  .trim()
  .split(/\s+/)
  .map((name) => `s3:${name}`);

/** Matches the actions of MinIO's other services. Their statements need no resource. */
export const OTHER_SERVICE = /^(admin|kms|s3express|s3tables|s3vectors):[\w*?]+$/i;

const BY_NAME = new Map(ACTIONS.map((action) => [action.toLowerCase(), action]));
const TARGETS = Object.fromEntries(
  Object.entries(BY_TARGET).flatMap(([target, actions]) => actions.map((action) => [action, target])),
) as Record<PolicyAction, ResourceKind>;

/** Finds an action by its name in any case. */
export function actionNamed(text: string): PolicyAction | undefined {
  return BY_NAME.get(text.toLowerCase());
}

/** Returns the kind of resource that an action applies to. */
export function actionResourceKind(action: PolicyAction): ResourceKind {
  return TARGETS[action];
}

/**
 * The query parameters that have a meaning in the S3 API. As on AWS, any other parameter is ignored. A sub-resource
 * selects another operation, so the lists include those that this server lacks: such a request must never run as a
 * plain PUT, DELETE or listing.
 */

// prettier-ignore
const OF_OBJECTS = [
  'acl', 'annotation', 'attributes', 'encryption', 'legal-hold', 'partNumber', 'renameObject', 'restore', 'retention', 'select',
  'select-type', 'tagging', 'torrent', 'uploadId', 'uploads', 'versionId',
  // MinIO's transformation of an object, and the appending of several other servers.
  'lambdaArn', 'append',
];

// prettier-ignore
const OF_BUCKETS = [
  'abac', 'accelerate', 'analytics', 'cors', 'default-storage-class', 'delete', 'intelligent-tiering', 'inventory', 'lifecycle',
  'list-type', 'location', 'logging', 'metadataAnnotationTable', 'metadataConfiguration', 'metadataInventoryTable', 'metadataJournalTable',
  'metadataTable', 'metrics', 'notification', 'object-lock', 'ownershipControls', 'policy', 'policyStatus', 'publicAccessBlock',
  'replication', 'requestPayment', 'session', 'versioning', 'versions', 'website',
  // MinIO's stream of events, and its additions to replication.
  'events', 'replication-check', 'replication-metrics', 'replication-reset', 'replication-reset-status', 'replication-reset-cancel',
];

const OBJECT_RESOURCES: ReadonlySet<string> = new Set(OF_OBJECTS);
const RESOURCES: ReadonlySet<string> = new Set([...OF_OBJECTS, ...OF_BUCKETS]);

/**
 * Whether a query parameter, such as `acl`, selects another operation. Web pages add parameters such as `session` to
 * the URL of an object, so a read of an object ignores the sub-resources of buckets.
 */
export function isSubResource(name: string, readsObject = false): boolean {
  return (readsObject ? OBJECT_RESOURCES : RESOURCES).has(name);
}

/**
 * Whether a parameter is read before a request is routed: those of signatures and of STS, and those that stand for
 * headers.
 */
export function isReadBeforeRouting(name: string): boolean {
  return /^[A-Z]|^x-amz-/.test(name);
}

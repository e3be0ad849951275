/** Reads and sets the replication configuration of a bucket in XML. */
import { targetArn, type ReplicationRule, readOutboxRules } from '../../../engine/namespace/api/outbox.js';
import type { S3Response } from '../api/exchange.js';
import type { NamedTarget } from '../api/store.js';
import { notImplemented, parseInteger, requiredDocument, type BucketCall } from '../calls/call.js';
import { S3Error } from '../protocol/errors.js';
import { element, group, xmlDocument, type XmlElement } from '../protocol/xml.js';
import { storeRules, targetNamed } from './arns.js';

const DOCUMENT = 'ReplicationConfiguration';
const SWITCHES = [
  'DeleteMarkerReplication',
  'ExistingObjectReplication',
  'DeleteReplication',
  'SourceSelectionCriteria',
];
/**
 * The elements of a replication destination that are accepted and ignored. They only ask for what is always done, or
 * cannot apply.
 */
const WITHOUT_EFFECT = ['Account', 'AccessControlTranslation', 'Metrics', 'ReplicationTime'];

const statusXml = (isOn: boolean): string => element('Status', isOn ? 'Enabled' : 'Disabled');

const isEnabled = (parent: XmlElement): boolean =>
  parent.required('Status').oneOf(['Enabled', 'Disabled']) === 'Enabled';

/** MinIO's clients send a switch that is not set with an empty status. */
function switchOf(rule: XmlElement, name: string): boolean | undefined {
  const found = rule.optional(name);
  return found === undefined || found.optional('Status')?.text === '' ? undefined : isEnabled(found);
}

function ruleXml(rule: ReplicationRule): string {
  const { prefix, tags, target, arn = targetArn(target) } = rule;
  const conditions = [
    ...(prefix === '' && tags.length > 0 ? [] : [element('Prefix', prefix)]),
    ...tags.map(({ key, value }) => group('Tag', element('Key', key), element('Value', value))),
  ];
  return group(
    'Rule',
    element('ID', rule.id),
    element('Priority', rule.priority),
    group('Filter', ...(conditions.length === 1 ? conditions : [group('And', ...conditions)])),
    statusXml(rule.enabled),
    group('ExistingObjectReplication', statusXml(rule.existing)),
    group('Destination', element('Bucket', arn), element('StorageClass', rule.storage_class)),
    group('DeleteMarkerReplication', statusXml(rule.delete_markers)),
  );
}

export function getBucketReplication({ bucket }: BucketCall): S3Response {
  const { replication: rules } = readOutboxRules(bucket);
  if (rules.length === 0) {
    throw new S3Error('ReplicationConfigurationNotFoundError', undefined, { fields: { BucketName: bucket.name } });
  }
  return { xml: xmlDocument(DOCUMENT, element('Role', rules[0]?.role ?? ''), ...rules.map(ruleXml)) };
}

/** MinIO's clients send every kind of condition, and leave the unused ones empty. */
function selectionOf(rule: XmlElement): Pick<ReplicationRule, 'prefix' | 'tags'> {
  const filter = rule.optional('Filter')?.only('Prefix', 'Tag', 'And');
  if ((filter?.text.trim() ?? '') !== '') throw new S3Error('MalformedXML', 'A filter must not contain text.');
  const places = [rule, filter, filter?.optional('And')?.only('Prefix', 'Tag')].filter((each) => each !== undefined);
  const prefixes = places.flatMap((place) => place.optional('Prefix')?.text || []);
  if (prefixes.length > 1) throw new S3Error('MalformedXML', 'A rule has at most one prefix.');
  const tags = places.flatMap((place) => place.all('Tag')).filter(({ children }) => children.length > 0);
  return {
    prefix: prefixes[0] ?? '',
    tags: tags.map((tag) => ({
      key: tag.only('Key', 'Value').required('Key').text,
      value: tag.optional('Value')?.text ?? '',
    })),
  };
}

function ruleOf(rule: XmlElement, targets: readonly NamedTarget[], bucket: string): ReplicationRule {
  rule.only('ID', 'Priority', 'Prefix', 'Filter', 'Status', 'Destination', ...SWITCHES);
  const destination = rule.required('Destination');
  if (destination.optional('EncryptionConfiguration') !== undefined) {
    throw notImplemented('The encryption of replicas with a KMS key');
  }
  if (switchOf(rule, 'DeleteReplication') === true) throw notImplemented('The replication of permanent deletions');
  const arn = destination
    .only('Bucket', 'StorageClass', ...WITHOUT_EFFECT)
    .required('Bucket')
    .text.trim();
  return {
    id: rule.optional('ID')?.text ?? '',
    target: targetNamed(arn, 'Bucket', targets, bucket),
    arn,
    ...selectionOf(rule),
    enabled: isEnabled(rule),
    priority: parseInteger('Priority', rule.optional('Priority')?.text.trim() || '0', 0, 2 ** 31 - 1),
    // The first version of the configuration has no filter, and always replicates delete markers.
    delete_markers: switchOf(rule, 'DeleteMarkerReplication') ?? rule.optional('Filter') === undefined,
    existing: switchOf(rule, 'ExistingObjectReplication') ?? false,
    storage_class: destination.optional('StorageClass')?.text.trim() || undefined,
  };
}

export async function putBucketReplication(call: BucketCall): Promise<S3Response> {
  const { store, bucket } = call;
  const document = (await requiredDocument(call, DOCUMENT)).only('Role', 'Rule');
  const targets = await store.outbox.targets();
  const role = document.optional('Role')?.text.trim() || undefined;
  const [first, ...others] = document.all('Rule').map((rule) => ruleOf(rule, targets, bucket.name));
  if (first === undefined) throw new S3Error('MalformedXML', 'A replication configuration needs a rule.');
  if (bucket.versioning !== 'enabled') {
    throw new S3Error('InvalidRequest', 'The versioning of a bucket must be enabled for replication.');
  }
  await storeRules(call, { replication: [{ ...first, role }, ...others] });
  return {};
}

export async function deleteBucketReplication(call: BucketCall): Promise<S3Response> {
  await storeRules(call, { replication: [] });
  return { status: 204 };
}

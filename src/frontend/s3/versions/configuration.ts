/** Reads and sets the versioning and the Object Lock configuration of a bucket. */
import type { DefaultRetention } from '../../../engine/namespace/api/object-store.js';
import { DEFAULT_RETENTION_MAX } from '../../../engine/namespace/limits.js';
import type { S3Response } from '../api/exchange.js';
import { checkMayWeakenLocks } from '../calls/access.js';
import { notImplemented, requiredDocument, type BucketCall } from '../calls/call.js';
import { S3Error } from '../protocol/errors.js';
import { element, group, xmlDocument, type XmlElement } from '../protocol/xml.js';
import { modeOfXml } from './object-locks.js';

const STATUS_NAMES = { enabled: 'Enabled', suspended: 'Suspended' } as const;
const UNIT_NAMES = { days: 'Days', years: 'Years' } as const;

export function getBucketVersioning({ bucket: { versioning } }: BucketCall): S3Response {
  return { xml: xmlDocument('VersioningConfiguration', element('Status', versioning && STATUS_NAMES[versioning])) };
}

export async function putBucketVersioning(call: BucketCall): Promise<S3Response> {
  const document = (await requiredDocument(call, 'VersioningConfiguration')).only('Status', 'MfaDelete', 'MFADelete');
  if (
    document.children.some((child) => child.name !== 'Status' && child.oneOf(['Enabled', 'Disabled']) === 'Enabled')
  ) {
    throw notImplemented('MFA delete');
  }
  const status = document.optional('Status')?.oneOf(['Enabled', 'Suspended']);
  if (status === undefined) throw new S3Error('IllegalVersioningConfigurationException');
  await call.store.buckets.setVersioning(call.bucket, { state: status === 'Enabled' ? 'enabled' : 'suspended' });
  return {};
}

function ruleXml({ mode, count, unit }: DefaultRetention): string {
  return group(
    'Rule',
    group('DefaultRetention', element('Mode', mode.toUpperCase()), element(UNIT_NAMES[unit], count)),
  );
}

export function getObjectLockConfiguration({ bucket: { name, objectLock, defaultRetention } }: BucketCall): S3Response {
  if (objectLock !== true) {
    throw new S3Error('ObjectLockConfigurationNotFoundError', undefined, { fields: { BucketName: name } });
  }
  const rule = defaultRetention === undefined ? '' : ruleXml(defaultRetention);
  return { xml: xmlDocument('ObjectLockConfiguration', element('ObjectLockEnabled', 'Enabled'), rule) };
}

function retentionOfRule(rule: XmlElement): DefaultRetention {
  const retention = rule.only('DefaultRetention').required('DefaultRetention').only('Mode', 'Days', 'Years');
  const mode = modeOfXml(retention);
  const unit = retention.optional('Days') === undefined ? 'years' : 'days';
  const text = retention.optional(UNIT_NAMES[unit])?.text.trim() ?? '';
  if (retention.children.length !== 2 || !/^-?\d+$/.test(text)) {
    throw new S3Error('MalformedXML', 'DefaultRetention must have a whole number of either Days or Years.');
  }
  const count = Number(text);
  if (count < 1 || count > DEFAULT_RETENTION_MAX[unit]) {
    throw new S3Error(
      'InvalidRetentionPeriod',
      `${UNIT_NAMES[unit]} must be from 1 to ${DEFAULT_RETENTION_MAX[unit]}.`,
    );
  }
  return { mode, count, unit };
}

const daysOf = ({ count, unit }: DefaultRetention): number => (unit === 'years' ? 365 * count : count);

function weakens(next: DefaultRetention | undefined, old: DefaultRetention | undefined): boolean {
  if (old === undefined) return false;
  return next === undefined || daysOf(next) < daysOf(old) || (old.mode === 'compliance' && next.mode !== 'compliance');
}

export async function putObjectLockConfiguration(call: BucketCall): Promise<S3Response> {
  const { store } = call;
  const document = (await requiredDocument(call, 'ObjectLockConfiguration')).only('ObjectLockEnabled', 'Rule');
  document.required('ObjectLockEnabled').oneOf(['Enabled']);
  const rule = document.optional('Rule');
  const retention = rule && retentionOfRule(rule);
  // The client can delay its body, and the operator may have changed the bucket meanwhile.
  const bucket = store.buckets.get(call.bucket.name) ?? call.bucket;
  if (weakens(retention, bucket.defaultRetention)) checkMayWeakenLocks(call, bucket);
  await store.buckets.setVersioning(call.bucket, { objectLock: true, defaultRetention: retention ?? null });
  return {};
}

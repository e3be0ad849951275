/** The retention and the legal hold of an object: their headers, and the operations that read and set them. */
import { toMs, type LockChange, type Retention } from '../../../engine/namespace/api/locks.js';
import type { ObjectLock, MultipartUpload } from '../../../engine/namespace/api/object-store.js';
import type { WrittenContent } from '../access/request.js';
import type { S3Response } from '../api/exchange.js';
import { bypassesGovernance, checkMayWeakenLocks } from '../calls/access.js';
import {
  readChoiceParameter,
  invalidArgument,
  metadataCheck,
  requiredDocument,
  type BucketCall,
} from '../calls/call.js';
import { describeEventCause } from '../events/cause.js';
import { S3Error } from '../protocol/errors.js';
import { parseTimestamp, TIMESTAMP_MS_MAX } from '../protocol/timestamp.js';
import { element, xmlDocument, type XmlElement } from '../protocol/xml.js';
import { headObject, notFound, parseObjectName } from './naming.js';

const MODE = 'x-amz-object-lock-mode';
const RETAIN_UNTIL = 'x-amz-object-lock-retain-until-date';
export const LEGAL_HOLD = 'x-amz-object-lock-legal-hold';
export const LOCK_HEADERS = [MODE, RETAIN_UNTIL, LEGAL_HOLD];

const MODES = ['GOVERNANCE', 'COMPLIANCE'] as const;
const modeNamed = (name: (typeof MODES)[number]): Retention['mode'] =>
  name === 'COMPLIANCE' ? 'compliance' : 'governance';

/** Returns the retention mode in the `Mode` child of an element. @throws S3Error MalformedXML */
export function modeOfXml(parent: XmlElement): Retention['mode'] {
  return modeNamed(parent.required('Mode').oneOf(MODES));
}

const untilText = ({ untilMs }: Retention): string => new Date(Math.min(untilMs, TIMESTAMP_MS_MAX)).toISOString();

function checkFuture({ clock }: BucketCall, name: string, retention: Retention | undefined): void {
  if (retention !== undefined && retention.untilMs <= toMs(clock.now())) {
    throw invalidArgument(name, untilText(retention), 'must be in the future');
  }
}

function checkHasObjectLock({ bucket }: BucketCall): void {
  if (bucket.objectLock !== true) throw new S3Error('InvalidRequest', 'Bucket is missing Object Lock Configuration');
}

/** Returns true if the request has this header of LOCK_HEADERS, with a value that locks something. */
export function asksForLock(headers: ReadonlyMap<string, string>, name: string): boolean {
  const value = headers.get(name) ?? '';
  return value !== '' && (name !== LEGAL_HOLD || value.toUpperCase() !== 'OFF');
}

function readLockHeaders(call: BucketCall): ObjectLock | undefined {
  const { headers } = call.request;
  if (!LOCK_HEADERS.some((name) => asksForLock(headers, name))) return undefined;
  checkHasObjectLock(call);
  const legalHold =
    asksForLock(headers, LEGAL_HOLD) && readChoiceParameter(headers, LEGAL_HOLD, ['ON', 'OFF']) === 'ON';
  const mode = asksForLock(headers, MODE) ? readChoiceParameter(headers, MODE, MODES) : undefined;
  const until = headers.get(RETAIN_UNTIL) || undefined;
  if (mode === undefined && until === undefined) return { retention: undefined, legalHold };
  if (mode === undefined) throw invalidArgument(MODE, undefined, `is required with ${RETAIN_UNTIL}`);
  if (until === undefined) throw invalidArgument(RETAIN_UNTIL, undefined, `is required with ${MODE}`);
  const untilMs = parseTimestamp(until);
  if (untilMs === undefined) {
    throw invalidArgument(RETAIN_UNTIL, until, 'must be a time in ISO 8601, such as 2031-05-17T00:00:00Z');
  }
  return { retention: { mode: modeNamed(mode), untilMs }, legalHold };
}

/**
 * Returns the lock that a request wants for the object that it creates.
 * @throws S3Error InvalidRequest, InvalidArgument
 */
export function wantedLock(call: BucketCall): ObjectLock | undefined {
  const lock = readLockHeaders(call);
  checkFuture(call, RETAIN_UNTIL, lock?.retention);
  return lock;
}

/**
 * Refuses a request whose lock headers ask for a lock that its upload does not have. Some clients repeat an upload's
 * headers with its parts or its completion. A lock that the upload lacks would not take effect.
 */
export function checkRepeatedLock(call: BucketCall, { lock }: MultipartUpload): void {
  const { retention, legalHold = false } = readLockHeaders(call) ?? {};
  const differs =
    retention !== undefined &&
    (retention.mode !== lock?.retention?.mode || retention.untilMs !== lock.retention.untilMs);
  if (differs || (legalHold && lock?.legalHold !== true)) {
    throw new S3Error('InvalidRequest', 'The lock of a multipart upload must be given when the upload is created.');
  }
}

/** Adds the headers that describe a lock. */
export function addLockHeaders(
  headers: Record<string, string | number | undefined>,
  { retention, legalHold }: ObjectLock,
): void {
  if (legalHold) headers[LEGAL_HOLD] = 'ON';
  if (retention === undefined) return;
  headers[MODE] = retention.mode.toUpperCase();
  headers[RETAIN_UNTIL] = untilText(retention);
}

async function changeLock(call: BucketCall, change: LockChange): Promise<S3Response> {
  const name = parseObjectName(call);
  if (
    !(await call.store.versions.lock(
      name.bucket,
      name.key,
      change,
      name.version,
      metadataCheck(call),
      describeEventCause(call),
    ))
  ) {
    throw await notFound(call, name);
  }
  return {};
}

export async function getObjectRetention(call: BucketCall): Promise<S3Response> {
  checkHasObjectLock(call);
  const { retention } = (await headObject(call)).lock;
  if (retention === undefined) throw new S3Error('NoSuchObjectLockConfiguration');
  const children = [element('Mode', retention.mode.toUpperCase()), element('RetainUntilDate', untilText(retention))];
  return { xml: xmlDocument('Retention', ...children) };
}

/** An empty element asks for no retention. */
function retentionOfXml(document: XmlElement): Retention | undefined {
  if (document.only('Mode', 'RetainUntilDate').children.length === 0) return undefined;
  const untilMs = parseTimestamp(document.required('RetainUntilDate').text.trim());
  if (untilMs === undefined) {
    throw new S3Error('MalformedXML', 'RetainUntilDate must be a time in ISO 8601, such as 2031-05-17T00:00:00Z.');
  }
  return { mode: modeOfXml(document), untilMs };
}

const wantedRetention = async (call: BucketCall): Promise<Retention | undefined> =>
  retentionOfXml(await requiredDocument(call, 'Retention', 'ObjectLockRetention'));

/** Describes the body of a PutObjectRetention to policies, as the headers of a PutObject would. */
export async function retentionContent(call: BucketCall): Promise<WrittenContent> {
  const retention = await wantedRetention(call);
  return {
    headers: new Map(retention && Object.entries({ [MODE]: retention.mode, [RETAIN_UNTIL]: untilText(retention) })),
  };
}

export async function putObjectRetention(call: BucketCall): Promise<S3Response> {
  checkHasObjectLock(call);
  const retention = await wantedRetention(call);
  checkFuture(call, 'RetainUntilDate', retention);
  const bypassGovernance = bypassesGovernance(call, parseObjectName(call), await retentionContent(call));
  return changeLock(call, { retention: retention ?? null, bypassGovernance });
}

export async function getObjectLegalHold(call: BucketCall): Promise<S3Response> {
  checkHasObjectLock(call);
  const { legalHold } = (await headObject(call)).lock;
  return { xml: xmlDocument('LegalHold', element('Status', legalHold ? 'ON' : 'OFF')) };
}

async function wantedStatus(call: BucketCall): Promise<'ON' | 'OFF'> {
  const document = await requiredDocument(call, 'LegalHold', 'ObjectLockLegalHold');
  return document
    .only('Status')
    .required('Status')
    .oneOf(['ON', 'OFF'] as const);
}

/** Describes the body of a PutObjectLegalHold to policies, as the header of a PutObject would. */
export async function legalHoldContent(call: BucketCall): Promise<WrittenContent> {
  return { headers: new Map([[LEGAL_HOLD, await wantedStatus(call)]]) };
}

export async function putObjectLegalHold(call: BucketCall): Promise<S3Response> {
  checkHasObjectLock(call);
  const legalHold = (await wantedStatus(call)) === 'ON';
  if (!legalHold) checkMayWeakenLocks(call, call.bucket);
  return changeLock(call, { legalHold });
}

/** Carries an operating error to another process, with the class that decides what an S3 client is told. */
import { OperatingError, type ErrnoName } from '../../../base/errors.js';
import { LockError } from '../../../engine/namespace/api/locks.js';
import { ObjectError } from '../../../engine/namespace/api/object-store.js';
import { QuotaError } from '../../../engine/namespace/api/quota-error.js';
import { MirrorError } from '../../../engine/namespace/api/mirror-error.js';
import { ClusterError, Misdirected, findClusterSummary } from '../api/partition.js';
import { S3Error } from '../protocol/errors.js';

/** An error gets the first of these to which it belongs. Their positions also pass between nodes, so they must stay. */
const CLASSES = [
  S3Error,
  ObjectError,
  LockError,
  QuotaError,
  MirrorError,
  Misdirected,
  ClusterError,
  OperatingError,
] as const;

export interface SerialisedFailure {
  readonly kind: number;
  readonly code: ErrnoName;
  readonly message: string;
  /** The properties of that class, such as `reason` and `hint`. */
  readonly properties: object;
  readonly summary: string | undefined;
}

const PROPERTIES = [
  'disk',
  'path',
  'hint',
  'subcode',
  'reason',
  'partition',
  's3Code',
  'status',
  'fields',
  'headers',
  'summary',
];

export function serialiseFailure(error: OperatingError): SerialisedFailure {
  const properties = Object.fromEntries(Object.entries(error).filter(([name]) => PROPERTIES.includes(name)));
  const { code, message } = error;
  return {
    kind: CLASSES.findIndex((each) => error instanceof each),
    code,
    message,
    properties,
    summary: findClusterSummary(error.cause),
  };
}

export function reviveFailure({ kind, code, message, properties, summary }: SerialisedFailure): OperatingError {
  const cause = summary === undefined ? undefined : new ClusterError(code, message, { summary });
  // The constructors of the classes differ, but do nothing except set properties.
  const error: OperatingError = Reflect.construct(
    OperatingError,
    [code, message, { cause }],
    CLASSES[kind] ?? OperatingError,
  );
  return Object.assign(error, properties);
}

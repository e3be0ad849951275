/** Adds to a serialised error the class that decides what an S3 client is told. */
import { OperatingError, type ErrnoName } from '../../../base/errors.js';
import { serialiseError, type SerialisedError } from '../../../base/serialised-error.js';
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

/** A serialised error with its class. */
export interface SerialisedFailure extends SerialisedError {
  /** The position of the class in `CLASSES`. */
  readonly kind: number;
  /** The properties of that class, such as `reason`. */
  readonly properties: object;
  /** The summary of the `ClusterError` that has caused it. */
  readonly summary: string | undefined;
}

const PROPERTIES = ['reason', 'partition', 's3Code', 'status', 'fields', 'headers', 'summary'];

export function serialiseFailure(error: OperatingError): SerialisedFailure {
  return {
    ...serialiseError(error),
    kind: CLASSES.findIndex((each) => error instanceof each),
    properties: Object.fromEntries(Object.entries(error).filter(([name]) => PROPERTIES.includes(name))),
    summary: findClusterSummary(error.cause),
  };
}

/** The inverse of `serialiseFailure`. */
export function reviveFailure(failure: SerialisedFailure): OperatingError {
  const { kind, code, message, properties, summary } = failure;
  const cause = summary === undefined ? undefined : new ClusterError(code as ErrnoName, message, { summary });
  // The constructors of the classes differ, but do nothing except set properties.
  const error = Reflect.construct(
    OperatingError,
    [code, message, { ...failure, cause }],
    CLASSES[kind] ?? OperatingError,
  ) as OperatingError;
  return Object.assign(error, properties);
}

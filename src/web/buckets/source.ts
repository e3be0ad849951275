/**
 * What the Buckets page needs from a pool. The operator gets it through the control protocol, and a user through the S3
 * API.
 */
import type { Rule } from '../../frontend/s3/lifecycle/configuration.js';
import type { Website } from '../../frontend/s3/website/configuration.js';
import type { BucketReport } from '../../admin/buckets/reports.js';

/** A bucket in the list. The S3 API lists only a bucket's name and time. */
export type ListedBucket = Pick<BucketReport, 'bucket' | 'created_at'> & Partial<BucketReport>;

export type Versioning = BucketReport['versioning'];

export interface RetentionForm {
  readonly mode: 'governance' | 'compliance';
  readonly count: number;
  readonly unit: 'days' | 'years';
}

export interface ObjectLockSettings {
  readonly enabled: boolean;
  readonly retention: RetentionForm | null;
}

export interface NewBucketForm {
  readonly name: string;
  readonly versioning: boolean;
  readonly objectLock: boolean;
  /** Only the operator can choose these two. */
  readonly owner: string | undefined;
  readonly directory: string | undefined;
}

/**
 * The operations on buckets that the page needs. Every method throws an ApiError. Each setting is read by itself,
 * because a user may be allowed to read only some.
 */
export interface BucketSource {
  readonly isOperator: boolean;
  list(): Promise<ListedBucket[]>;
  create(bucket: NewBucketForm): Promise<unknown>;
  /** Only the operator can keep the files. */
  remove(name: string, keepFiles: boolean): Promise<unknown>;
  /** Returns null to a user. @throws ApiError if the bucket does not exist */
  describe(name: string): Promise<BucketReport | null>;
  versioning(name: string): Promise<Versioning>;
  setVersioning(name: string, state: NonNullable<Versioning>): Promise<unknown>;
  objectLock(name: string): Promise<ObjectLockSettings>;
  /** Sets the bucket's default retention. It also enables Object Lock, and the versioning that this needs. */
  setRetention(name: string, retention: RetentionForm | null): Promise<unknown>;
  rules(name: string): Promise<readonly Rule[]>;
  /** Only the operator sees whether restored rules wait for a confirmation. */
  areRulesHeld?(name: string): Promise<boolean>;
  /** Adds the rule, or replaces the one with its ID. */
  saveRule(name: string, rule: Rule): Promise<unknown>;
  removeRule(name: string, id: string): Promise<unknown>;
  website(name: string): Promise<Website | null>;
  setWebsite(name: string, website: Website | null): Promise<unknown>;
  policy(name: string): Promise<string | null>;
  setPolicy(name: string, document: string | null): Promise<unknown>;
}

/** What each part of a bucket's page receives. */
export interface BucketProps {
  readonly source: BucketSource;
  readonly name: string;
}

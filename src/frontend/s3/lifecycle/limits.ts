/** The limits of lifecycle rules. */
import { KiB } from '../../../base/limits.js';

/** The most lifecycle rules of a bucket. This limit and the next two are those of Amazon S3. */
export const RULES_MAX = 1000;
export const RULE_ID_CHARS_MAX = 255;
export const KEPT_VERSIONS_MAX = 100;
/** With `all_storage_classes_128K`, a smaller object changes its class only if the rule has a bound on the size. */
export const TRANSITION_BYTES_MIN = 128 * KiB;

/** Stands for the rule's ID if the pool's setting of that name aborts an upload. */
export const UPLOAD_EXPIRY_RULE = 'upload-expiry';

/** The most days that a rule may name: a thousand years. An expiry date must fit into a header. */
export const DAYS_MAX = 365_000;
/**
 * The versions or uploads of one step. Their changes share one wait for the disks, and their report fits into a control
 * message.
 */
export const STEP_ITEMS = 100;

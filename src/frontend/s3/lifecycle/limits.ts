/** The limits of lifecycle rules. */

/** The most lifecycle rules of a bucket. This limit and the next two are those of Amazon S3. */
export const RULES_MAX = 1000;
export const RULE_ID_CHARS_MAX = 255;
export const KEPT_VERSIONS_MAX = 100;

/** The name of the bucket setting that holds the lifecycle rules. The daemon tests for it before it loads their code. */
export const LIFECYCLE_SETTING = 'lifecycle';

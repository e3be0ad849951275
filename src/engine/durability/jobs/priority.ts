/**
 * How far a job gives way to users: `low` to any request, `normal` as far as they keep the pool busy, and `high` not at
 * all.
 */
export const PRIORITIES = ['low', 'normal', 'high'] as const;
export type Priority = (typeof PRIORITIES)[number];

/** The limits of the front ends, each with the reason for its value. */
import { KiB } from '../base/limits.js';

/** The size of the buffer in which small replies wait for the end of their batch. */
export const FUSE_OUTBOX_BYTES = 64 * KiB;
/**
 * The most background requests (read-ahead and write-back) that the kernel may have in flight. Each carries up to 1
 * MiB.
 */
export const FUSE_BACKGROUND_MAX = 16;
/**
 * The most requests in flight; at this limit the front end stops reading new ones. Each costs a few hundred bytes and a
 * promise. Requests that wait for the kernel do not count, and there is at most one of those per open file.
 */
export const FUSE_REQUESTS_MAX = 1024;

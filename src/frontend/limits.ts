/** The bounds of the front ends, each with the reason for its size. */
import { KiB, MiB } from '../base/limits.js';

/** FUSE: requests in one batch. */
export const FUSE_SLOTS = 16;

/** Files of `/.ostraka` that are open at one time; each keeps its text. */
export const CONTROL_HANDLES_MAX = 256;

/** FUSE: a batch of requests ends with the one that reaches this, so that a large write is copied on while the processor's cache still has it. */
export const FUSE_BATCH_BYTES = 128 * KiB;
/** FUSE: small replies that wait for the end of their batch. */
export const FUSE_OUTBOX_BYTES = 64 * KiB;
/** FUSE: requests that the kernel sends without anyone waiting (read-ahead, write-back): with 1 MiB each, what may be under way at one time. */
export const FUSE_BACKGROUND_MAX = 16;
/**
 * FUSE: pages of one mount that programs may have written and the kernel not yet handed to us. All of it fits into the requests above, so that what a `close`
 * writes, or somebody reads, is never behind more than that in the kernel's one queue. By itself the kernel allows 1 % of what it has for dirty pages.
 */
export const FUSE_DIRTY_BYTES_MAX = 16 * MiB;
/** FUSE: requests under way; past this no more are taken. Each is a few hundred bytes and a promise. Those that wait for the kernel do not count: one for each open file at most. */
export const FUSE_REQUESTS_MAX = 1024;
/** FUSE: bytes of writes that the namespace has copied but not yet accepted; past this no more requests are taken. */
export const FUSE_WRITE_BYTES_MAX = 32 * MiB;
/** FUSE: one reply of directory entries. A getdents(2) buffer is 32 KiB in most programs. */
export const FUSE_READDIR_BYTES_MAX = 64 * KiB;
/**
 * FUSE: after a request was answered, look for the next one this long before sleeping. A sleep and a wake cost about 100 µs, ours and that of the program which
 * waits for the answer: within that time it is back.
 */
export const FUSE_SPIN_MICROSECONDS = 100;
/** FUSE: then let timers and other I/O run, however many requests come. */
export const FUSE_TICK_MICROSECONDS = 1500;
/** FUSE: how long the kernel may remember what it was told, past the next nightly backup. We are the only writer; the bound is for what nobody thought of. */
export const FUSE_VALIDITY_SECONDS = 7 * 86_400;
/** FUSE: how far the kernel reads ahead: four of its largest READs, so that the disks of a blob are busy while the last one is copied. */
export const FUSE_READAHEAD_BYTES = 4 * MiB;
/** fuse-native: names whose inodes are remembered, some 150 bytes each; others are asked of the namespace, which has a cache of its own. */
export const NATIVE_PATHS_MAX = 16_384;
/** fuse-native: its room for libfuse's options. What is longer is cut off. */
export const NATIVE_OPTION_BYTES_MAX = 1023;
/** fuse-native does not tell of the end of a mount: how often to look; and when it is expected. */
export const NATIVE_END_INTERVAL_MS = 500;
export const NATIVE_END_SOON_MS = 10;

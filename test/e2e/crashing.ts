/**
 * This module is loaded into a daemon with `NODE_OPTIONS=--import=…`. After serving some requests, the daemon hits a
 * simulated bug when it has executed a batch but not yet replied. The daemon that takes over does the same at another
 * point.
 */
import { FuseFrontEnd } from '../../src/frontend/fuse/front-end.js';

/** Batches between two bugs, at most. */
const BATCHES_MAX = 1500;
/** A daemon that dies sooner is taken for one that died of what it was sent again, and the next one refuses that. */
const FIRST_MS = 1500;

// eslint-disable-next-line @typescript-eslint/unbound-method -- called with its object below
const { deliver } = FuseFrontEnd.prototype;
let left = Math.ceil(Math.random() * BATCHES_MAX);
let beganMs: number | undefined;
FuseFrontEnd.prototype.deliver = function (count: number): void {
  deliver.call(this, count);
  beganMs ??= performance.now();
  if (performance.now() - beganMs <= FIRST_MS) return;
  left--;
  if (left === 0) throw new Error('a bug of the test');
};

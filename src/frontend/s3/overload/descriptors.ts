/** Fits the limit on connections to the limit on open files. */
import { descriptorLimit } from '../../../base/async/descriptors.js';
import { resolveLimits, type GivenLimits, type S3Limits } from '../api/load.js';

/**
 * Connections may take this share of the process's file descriptors, and more if that leaves OTHER_DESCRIPTORS to the
 * disks.
 */
const CONNECTIONS_DESCRIPTOR_SHARE = 1 / 4;
/** The file descriptors that are enough for all but connections. */
const OTHER_DESCRIPTORS = 10_000;

/** Returns the limits, with that on connections lowered to what the limit on open files allows. */
export function limitsWithinDescriptors(given: GivenLimits | undefined): S3Limits {
  const descriptors = descriptorLimit();
  const possible = Math.max(Math.floor(descriptors * CONNECTIONS_DESCRIPTOR_SHARE), descriptors - OTHER_DESCRIPTORS);
  return resolveLimits({ ...given, connections: Math.min(resolveLimits(given).connections, possible) });
}

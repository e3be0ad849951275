/** Fits the limit on connections to the limit on open files. */
import { descriptorLimit } from '../../../base/async/descriptors.js';
import { resolveLimits, type GivenLimits, type S3Limits } from '../api/load.js';
import { CONNECTIONS_DESCRIPTOR_SHARE, OTHER_DESCRIPTORS } from '../protocol/limits.js';

/** Returns the limits, with that on connections lowered to what the limit on open files allows. */
export function limitsWithinDescriptors(given: GivenLimits | undefined): S3Limits {
  const descriptors = descriptorLimit();
  const possible = Math.max(Math.floor(descriptors * CONNECTIONS_DESCRIPTOR_SHARE), descriptors - OTHER_DESCRIPTORS);
  return resolveLimits({ ...given, connections: Math.min(resolveLimits(given).connections, possible) });
}

/** Answers the request of `ostraka iostat`. It only reads counters, and causes no I/O itself. */
import { systemRandom } from '../../base/async/clock.js';
import { newUuid } from '../../base/data/ids.js';
import type { Mount } from '../../frontend/api/mount.js';
import type { TrafficSample } from '../../monitoring/api/traffic-report.js';
import type { Pool } from '../../pool/pool.js';

/** A daemon opens one pool once. Its pid does not identify it, because a restart keeps the pid. */
const session = newUuid(systemRandom);

export function sampleTraffic({ diskSet, traffic }: Pool, mount: Mount | undefined): TrafficSample {
  return {
    session,
    elapsed_ms: traffic.elapsedMs,
    front_end: mount?.traffic() ?? null,
    disks: diskSet.members().map(({ member: { number, role, directory }, disk }) => ({
      number,
      path: disk?.directory ?? directory,
      role,
      present: disk !== undefined,
      traffic: traffic.of(number),
    })),
  };
}

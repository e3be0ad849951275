/** Provides the target service of an in-memory pool. */
import { existsSync } from 'node:fs';
import { homedir } from 'node:os';
import { join } from 'node:path';
import { systemClock, systemRandom, type Clock } from '../../../src/base/async/clock.js';
import { UNSEALED } from '../../../src/base/crypto/stored-secrets.js';
import type { TargetAccess } from '../../../src/copies/targets/access.js';
import { TargetService, type TargetServiceOptions } from '../../../src/copies/targets/target-service.js';
import type { Test } from '../../engine/namespace/fixture.js';
import type { BucketRig } from '../../engine/objects/fixture.js';

const UNPACKED = join(process.env.XDG_CACHE_HOME ?? join(homedir(), '.cache'), 'ostraka/nats/usr/sbin/nats-server');
export const natsServer = existsSync(UNPACKED) ? UNPACKED : 'nats-server';

export function serviceOf(
  t: Test,
  { pool }: BucketRig,
  clock: Clock = systemClock,
  connect?: TargetServiceOptions['connect'],
): TargetService {
  const parts = { clock, random: systemRandom, log: () => undefined, region: () => 'us-east-1' };
  const service = new TargetService({ ...parts, pool: { ...pool, secrets: UNSEALED }, ...(connect && { connect }) });
  // The service's timers do not keep the process alive.
  const alive = setInterval(() => undefined, 1000);
  t.teardown(async () => {
    clearInterval(alive);
    await service.stop();
  });
  return service;
}

export function addTarget(
  service: TargetService,
  name: string,
  access: TargetAccess,
  backlogMax = 100_000,
): Promise<void> {
  return service.add(name, access, { buckets: [], backlogMax }, true);
}

export async function isDrained(service: TargetService): Promise<boolean> {
  return (await service.reports()).every(({ backlog, scanning }) => backlog === 0 && !scanning);
}

/** The description of a pool that `init --json` and `import --json` print. */
import type { PoolDefinition } from '../../config/pool-definition.js';

export function definitionReport({ name, poolId, code, members, encryption }: PoolDefinition): Record<string, unknown> {
  const disks = members.map(({ number, id, role, directory }) => ({ number, id, role, path: directory }));
  return { pool: name, pool_id: poolId, code, encrypted: encryption !== undefined, disks };
}

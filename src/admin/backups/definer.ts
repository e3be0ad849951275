/**
 * Gives a pool the definitions that a restore brings. In a cluster every partition gets them, as it does from the
 * commands.
 */
import * as v from 'valibot';
import type { Definer } from '../../copies/backup/restore/restored-definitions.js';
import { text } from '../../base/data/schemas.js';
import { asOperatingError, OperatingError } from '../../base/errors.js';
import { formatCode } from '../../base/values/code.js';
import { parseQuotaOwner } from '../../metadata/index/schema/quota-row.js';
import { checkDefinition } from '../../pool/members/class-disks.js';
import { parseAccess } from '../../copies/targets/access.js';
import type { OperationContext, RestOfCluster } from '../api/operation-context.js';
import { requireMembershipChanger } from '../api/members.js';

type Ask = (request: Parameters<RestOfCluster['ask']>[1]) => Promise<unknown>;

const classNamesSchema = v.object({ classes: v.nullish(v.array(v.object({ name: text })), []) });

async function inOthers({ cluster }: OperationContext, define: (ask: Ask) => Promise<unknown>): Promise<void> {
  if (cluster === undefined) return;
  for (let partition = 0; partition < cluster.partitions(); partition++) {
    if (partition === cluster.partition) continue;
    await define((request) => cluster.ask(partition, request)).catch((thrown: unknown) => {
      const { code, message } = asOperatingError(thrown);
      if (code !== 'EEXIST') throw new OperatingError(code, `partition ${partition} has not taken it: ${message}`);
    });
  }
}

export function createDefiner(context: OperationContext): Definer {
  const { pool, targets } = context;
  return {
    async defineClass(wanted) {
      const members = requireMembershipChanger(pool, 'storage classes cannot be changed');
      await members.exclusively(async () => {
        checkDefinition(pool.namespace.classes.defined, wanted, members.membership.members);
        await members.defineClass(wanted);
      });
      const { name, compressionLevel: compression, group: disks } = wanted;
      await inOthers(context, async (ask) => {
        const status = await ask({ verb: 'status' });
        const { classes } = v.parse(classNamesSchema, status);
        if (classes.some((each) => each.name === name)) return;
        await ask({ verb: 'class-define', name, code: formatCode(wanted), compression, disks });
      });
    },
    async setOwnerQuota(owner, limits) {
      await pool.namespace.ownerQuotas.set(owner, limits);
      const { kind, name } = parseQuotaOwner(owner);
      const whose = { [kind]: kind === 'user' ? name : Number(name) };
      await inOthers(context, (ask) =>
        ask({ verb: 'quota-owner-set', ...whose, bytes: limits.bytesMax, inodes: limits.inodesMax }),
      );
    },
    async addTarget(name, json, { buckets, backlogMax: backlog }) {
      const access = parseAccess(json);
      await targets.add(name, access, { buckets, backlogMax: backlog }, false);
      await inOthers(context, (ask) => ask({ verb: 'target-add', name, ...access, buckets, backlog }));
    },
  };
}

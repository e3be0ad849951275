/** The operation that restores a backup. */
import * as v from 'valibot';
import { about, integer, text, flag } from '../../base/data/schemas.js';
import { asOperatingError, refuse, OperatingError } from '../../base/errors.js';
import { ignoreCodes } from '../../base/expected-errors.js';
import { formatCode } from '../../base/values/code.js';
import type { OpenPart } from '../../copies/backup/restore/partitions/choose-parts.js';
import { normaliseDestination, openDestination } from '../../copies/backup/destinations/open-destination.js';
import type { ReceiveResult } from '../../copies/backup/common/results.js';
import { destinationKind } from '../../copies/backup/destinations/kinds.js';
import type { Definer } from '../../copies/backup/restore/restored-definitions.js';
import { partAddress } from '../../copies/backup/transfer/part-address.js';
import { parseAccess } from '../../copies/targets/access.js';
import { choosePaths } from '../../engine/namespace/api/included-paths.js';
import type { Undo } from '../../engine/namespace/api/undo.js';
import { parseQuotaOwner } from '../../metadata/index/schema/quota-row.js';
import { checkDefinition } from '../../pool/members/class-disks.js';
import { requireMembershipChanger } from '../api/members.js';
import type { OperationContext, RestOfCluster } from '../api/operation-context.js';
import { operation } from '../api/operation.js';
import { refuseForeignBucket } from '../api/paths.js';
import { spelledInPool } from '../api/spelled-paths.js';
import { dryRunField, overwriteField, undoReport } from '../api/undo.js';
import { SECONDS_MAX } from '../limits.js';
import { ServerConfigurer } from './configurer.js';
import { knownDamage, ownBackup } from './own-backup.js';
import { TransferTask } from './transfer-task.js';
import {
  address,
  credentials,
  directoryScope,
  key,
  limit,
  splitBackupPath,
  path,
  transfer,
  paths,
  parseBackupPaths,
} from './fields.js';

const classNamesSchema = v.object({ classes: v.nullish(v.array(v.object({ name: text })), []) });

export const restoreOperations = [
  operation({
    name: 'backup-restore',
    summary: 'Restore a point in time, or some of its files, into a directory',
    route: 'one',
    access: 'console-or-named',
    extraScope: directoryScope,
    changes: true,
    request: {
      name: about('A backup of this pool, in place of `address`, `key` and `credentials`.', v.optional(text)),
      address: v.optional(address),
      key,
      credentials,
      limit,
      into: path,
      accounts: about(
        'Restores the S3 users, keys and policies. A full restore from a repository into an empty pool does so by default, unless a token asks for it.',
        v.optional(flag),
      ),
      path: about('A directory or a file, from the top of the tree that was copied.', v.optional(path, '/')),
      paths,
      exact: about(
        'Brings back locks, buckets, versions and permissions as they were, wherever the files go.',
        v.optional(flag),
      ),
      overwrite: about(
        'Which present files are replaced. Without it, none is, and only named files join those that `into` has.',
        overwriteField,
      ),
      dryRun: dryRunField,
      at: about(
        'Seconds since 1970. The default is the newest point, which is refused if it is doubtful. ' +
          'The largest value takes it anyway.',
        v.optional(integer(0, SECONDS_MAX)),
      ),
      point: about('A point as `backup-points` names it.', v.optional(text)),
      source: about(
        'The start of the id of the pool whose points count. With `name`, the default is this pool.',
        v.optional(text),
      ),
    },
    ...transfer,
    audit: {
      fields: ['name', 'address', 'into', 'path', 'paths', 'at', 'point', 'accounts', 'exact', 'overwrite', 'dryRun'],
      answer: ['outcome'],
    },
    async run(context, request, origin) {
      const { connection } = origin;
      const { backups } = context;
      const { name, address: from } = request;
      if ((name === undefined) === (from === undefined)) {
        refuse('EINVAL', 'the request needs either "name" or "address"');
      }

      const backup = name === undefined ? undefined : await backups.definitions.get(name);
      const access = backup?.target ?? { ...request, address: normaliseDestination(from ?? '') };
      const named = parseBackupPaths(request);
      const options = {
        ...request,
        at: request.at === SECONDS_MAX ? Infinity : request.at,
        own: backup && ownBackup(backups.backupContext, backup),
        damaged: await knownDamage(backups, access),
        into: await spelledInPool(context.pool, splitBackupPath(request.into)),
        ...choosePaths(named),
        named,
        exact: request.exact === true,
        definer: createDefiner(context),
        isRepository: destinationKind(access.address).needsKey,
        configurer: new ServerConfigurer(context, origin),
        describeUndo: (undo: Undo) => undoReport(context, undo),
      };
      await refuseForeignBucket(context, options.into);

      const [{ restoreBackup, restoreCluster }, { holdsCluster, pointsOfPart }] = await Promise.all([
        import('../../copies/backup/restore/restore.js'),
        import('../../copies/backup/restore/partitions/choose-parts.js'),
      ]);
      const { backupContext } = backups;
      return TransferTask.begin(context, connection, async (work) => {
        const fromParts = (use: (open: OpenPart) => Promise<ReceiveResult>): Promise<ReceiveResult> =>
          backups.readFromParts(access, backup?.whole ?? access.address, request.limit, work, use);
        if (backup?.whole !== undefined) {
          const partition = backupContext.cluster?.partition ?? 0;
          return { received: await fromParts((open) => restoreCluster(backupContext, open, partition, options, work)) };
        }
        const openPart: OpenPart = (partition) =>
          openDestination(
            { address: partAddress(access.address, partition) },
            { ...work, random: backupContext.random },
          );
        const mayHideCluster = backup === undefined && !destinationKind(access.address).refusesClusterAddress;
        if (mayHideCluster && (await holdsCluster(openPart))) {
          return { received: await fromParts((open) => restoreCluster(backupContext, open, 0, options, work)) };
        }
        const received = await backups
          .readFrom(access, request.limit, work, (destination) =>
            restoreBackup(backupContext, destination, options, work),
          )
          .catch(async (thrown: unknown) => {
            const mayBeCluster =
              backup === undefined && ['ENOTEMPTY', 'ENOENT'].includes(asOperatingError(thrown).code);
            if (!mayBeCluster) throw thrown;
            return fromParts(async (open) => {
              const points = await pointsOfPart(open, 0).catch(ignoreCodes('ENOTEMPTY', 'ENOTDIR'));
              if (points === undefined || points.length === 0) throw thrown;
              return restoreCluster(backupContext, open, 0, options, work);
            });
          });
        // The schedule has only waited for this restore, and tries again by itself.
        const hasWaited = backup?.lastGood === undefined && backup?.lastFailure?.code === 'EEXIST';
        if (hasWaited && request.dryRun !== true) {
          await backups.definitions.update(backup.name, { lastFailure: undefined });
        }
        return { received };
      });
    },
  }),
];

type Ask = (request: Parameters<RestOfCluster['ask']>[1]) => Promise<unknown>;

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

/**
 * Gives a pool the definitions that a restore brings. In a cluster every partition gets them, as it does from the
 * commands.
 */
function createDefiner(context: OperationContext): Definer {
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

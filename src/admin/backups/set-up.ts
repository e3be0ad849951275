/** The operations that define a backup and prepare its target. */
import * as v from 'valibot';
import { about, integer, text } from '../../base/data/schemas.js';
import { refuse } from '../../base/errors.js';
import { storesOverlap } from '../../disk/s3/address.js';
import { backupReportSchema } from '../../pool/backups/backup-report.js';
import { keepSchema } from '../../pool/backups/definitions.js';
import { normaliseTarget } from '../../pool/backups/open-target.js';
import { formatKeep, parseKeep } from '../../pool/backups/retention.js';
import { isSshAddress } from '../../replication/ssh/address.js';
import { storeHeaderSchema } from '../../replication/store/api.js';
import type { Host } from '../api/host.js';
import { always, operation } from '../api/operation.js';
import { lookUp } from '../api/paths.js';
import { address, credentials, key, limit, namesOf, off, path } from './fields.js';

function needWritable({ pool }: Host): void {
  if (pool.readOnlyReason !== undefined) refuse('EROFS', `the pool is read-only: ${pool.readOnlyReason}`);
}

export const setUpOperations = [
  operation({
    name: 'backup-header',
    summary: "Read the header of a store, from which the command derives the store's key",
    access: 'named',
    changes: false,
    discloses: true,
    request: { address, credentials },
    answer: v.object({ header: about('It is null if the prefix is empty.', v.nullable(storeHeaderSchema)) }),
    audit: { fields: ['address'], when: always },
    async run({ backups }, request, { connection }) {
      const access = { ...request, address: normaliseTarget(request.address) };
      return { header: (await backups.perform(connection, (work) => backups.storeHeader(access, work))) ?? null };
    },
  }),
  operation({
    name: 'backup-add',
    summary: 'Define a backup, once its target has answered',
    access: 'named',
    changes: true,
    request: {
      ...{ name: text, address, key, credentials, limit },
      header: about('Creates the store with this header.', v.optional(storeHeaderSchema)),
      path: v.optional(path, '/'),
      every: about('In seconds. Without it, the backup runs only on request.', v.optional(integer(1))),
      keep: about('Without it, nothing expires.', v.optional(keepSchema)),
      accounts: about('Users, keys and policies are copied too.', off),
      expireOthers: about('`keep` also applies to the points that other pools have written to the store.', off),
      replace: off,
    },
    answer: backupReportSchema,
    audit: { fields: ['name', 'address', 'path', 'every', 'keep', 'limit', 'accounts', 'expireOthers', 'replace'] },
    async run(host, request, { connection }) {
      const { backups, pool } = host;
      const { name, header, every, keep, accounts, expireOthers, replace } = request;
      const target = { address: normaliseTarget(request.address), key: request.key, credentials: request.credentials };
      needWritable(host);
      if (isSshAddress(target.address) && (target.key ?? target.credentials ?? header) !== undefined)
        refuse('EINVAL', 'only a store has keys');
      if (header !== undefined && header.id !== target.key?.store) refuse('EINVAL', 'the key does not belong to the header');
      const disks = isSshAddress(target.address) ? [] : pool.diskSet.membership.members.map(({ directory }) => directory);
      if (disks.some((disk) => disk.startsWith('s3://') && storesOverlap(disk, target.address)))
        refuse('EINVAL', 'a disk of the pool lies at this address');
      const names = namesOf(request.path);
      if (!(await lookUp(pool, request.path, 'directory')).isDirectory) refuse('ENOTDIR', `${request.path} is not a directory`);
      const settings = {
        name,
        target,
        path: names,
        everySeconds: every,
        // The other machine parses it, and would refuse every run.
        keep: keep && parseKeep(formatKeep(keep)),
        limit: request.limit,
        accounts,
        expiresOthers: expireOthers,
      };
      return backups.perform(connection, (work) => backups.add(settings, header, replace, work));
    },
  }),
];

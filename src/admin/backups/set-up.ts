/** The operations that define a backup and prepare its destination. */
import * as v from 'valibot';
import { about, integer, text, texts } from '../../base/data/schemas.js';
import { isErrno, refuse } from '../../base/errors.js';
import { isDirectoryAddress } from '../../data/disk/object/directory-address.js';
import { backupReportSchema } from '../../copies/backup/backup-report.js';
import { type DestinationAccess, keepSchema } from '../../copies/backup/definitions.js';
import { normaliseDestination, destinationsOverlap } from '../../copies/backup/open-destination.js';
import { partAddress } from '../../copies/backup/transfer/part-address.js';
import { formatKeep, parseKeep } from '../../copies/backup/retention.js';
import { isSshAddress } from '../../copies/backup/ssh/address.js';
import { type RepositoryHeader, repositoryHeaderSchema } from '../../copies/backup/repository/api.js';
import type { Work } from '../../copies/backup/site.js';
import type { Host } from '../api/host.js';
import { always, operation, scoped } from '../api/operation.js';
import { lookUp } from '../api/paths.js';
import { address, credentials, directoryScope, key, limit, namesOf, needWritable, off, path } from './fields.js';
import { reachDirectory } from './directory-place.js';
import type { DerivedKey } from './key-thread.js';
import { recoveryOf, recoverySchema } from './recovery.js';

/** Returns undefined if the place is empty, or is a directory that does not exist yet. */
async function headerAt(host: Host, access: DestinationAccess, work: Work): Promise<RepositoryHeader | undefined> {
  const isDirectory = isDirectoryAddress(access.address);
  if (isDirectory) await reachDirectory(host, access.address, work.signal);
  return host.backups.repositoryHeader(access, work).catch((thrown: unknown) => {
    if (!isDirectory || !isErrno(thrown, 'ENXIO')) throw thrown;
    return undefined;
  });
}

/** Returns what the command would send in `key` and `header`. */
function keyFrom(
  host: Host,
  access: DestinationAccess,
  secret: string | null,
  connection: AbortSignal,
): Promise<DerivedKey> {
  if (isSshAddress(access.address)) refuse('EINVAL', 'only a repository has keys');
  return host.backups.perform(connection, async (work) => {
    const { deriveKey } = await import('./derive-key.js');
    return deriveKey({ header: await headerAt(host, access, work), secret }, work.signal);
  });
}

export const setUpOperations = [
  operation({
    name: 'backup-header',
    summary: "Read the header of a repository, from which the command derives the repository's key",
    route: 'one',
    access: 'console-or-named',
    extraScope: directoryScope,
    changes: false,
    discloses: true,
    request: { address, credentials },
    answer: v.object({
      header: about(
        'It is null if the place is empty, or is a directory that does not exist yet.',
        v.nullable(repositoryHeaderSchema),
      ),
    }),
    audit: { fields: ['address'], when: always },
    async run(host, request, { connection }) {
      const access = { ...request, address: normaliseDestination(request.address) };
      const header = await host.backups.perform(connection, (work) => headerAt(host, access, work));
      return { header: header ?? null };
    },
  }),
  operation({
    name: 'backup-add',
    summary: 'Define a backup, once its destination has answered',
    access: 'console-or-named',
    extraScope: directoryScope,
    changes: true,
    request: {
      name: text,
      address,
      key,
      credentials,
      limit,
      header: about('Creates the repository with this header.', v.optional(repositoryHeaderSchema)),
      secret: about(
        'The text of the key, in place of `key` and `header`, or null for no encryption. ' +
          'The daemon opens or creates the repository.',
        v.optional(v.nullable(v.pipe(text, v.maxLength(4096)))),
      ),
      path: v.optional(path, '/'),
      every: about('In seconds. Without it, the backup runs only on request.', v.optional(integer(1))),
      keep: about('Without it, nothing expires.', v.optional(keepSchema)),
      accounts: about('Users, keys and policies are copied too.', off),
      expireOthers: about('`keep` also applies to the points that other pools have written to the repository.', off),
      parity: about(
        'The parity of new packs in a repository, in percent. The default is 5, and 0 is none.',
        v.optional(integer(0, 50)),
      ),
      verifyEvery: about(
        'The seconds in which runs read the whole backup back. The default is 30 days, and 0 is never.',
        v.optional(integer(0)),
      ),
      replace: off,
      ...scoped,
    },
    // The other partitions follow partition 0, which has refused a name that exists.
    route: { definition: 'new', others: () => ({ header: undefined, replace: true }), repeatsWith: '--replace' },
    answer: v.object({
      ...backupReportSchema.entries,
      warnings: v.optional(texts),
      recovery: v.optional(recoverySchema),
    }),
    audit: {
      fields: [
        'name',
        'address',
        'path',
        'every',
        'keep',
        'limit',
        'accounts',
        'expireOthers',
        'parity',
        'verifyEvery',
        'replace',
      ],
    },
    async run(host, request, { connection }) {
      const { backups, pool } = host;
      const { name, secret, every, keep, accounts, expireOthers, replace } = request;
      const place = { address: normaliseDestination(request.address), credentials: request.credentials };
      const partition = request.partitions === 'all' ? host.cluster?.partition : undefined;
      const whole = partition === undefined ? undefined : place.address;
      if (whole !== undefined && namesOf(request.path).length > 0) {
        refuse(
          'EINVAL',
          'the backup of a whole cluster copies all files',
          'Leave out --path, or name one partition, such as NAME.0.',
        );
      }

      needWritable(host);
      if (secret !== undefined && (request.key ?? request.header) !== undefined) {
        refuse('EINVAL', '"secret" excludes "key" and "header"');
      }

      const { header, key: repositoryKey } =
        secret === undefined ? request : await keyFrom(host, place, secret, connection);
      const ownAddress = partition === undefined ? place.address : partAddress(place.address, partition);
      const destination = { ...place, address: ownAddress, key: repositoryKey };
      const isMirror = isSshAddress(ownAddress);
      if (isMirror && (destination.key ?? destination.credentials ?? header) !== undefined) {
        refuse('EINVAL', 'only a repository has keys');
      }
      if (isMirror && request.parity) {
        refuse('EINVAL', 'only a repository has parity', 'The other pool has its own code and scrubs.');
      }
      if (header !== undefined && header.id !== destination.key?.store) {
        refuse('EINVAL', 'the key does not belong to the header');
      }

      const disks = isMirror ? [] : pool.diskSet.membership.members.map(({ directory }) => directory);
      if (disks.some((disk) => disk.startsWith('s3://') && destinationsOverlap(disk, destination.address))) {
        refuse('EINVAL', 'a disk of the pool lies at this address');
      }

      const names = namesOf(request.path);
      const { isDirectory } = await lookUp(pool, request.path, 'directory');
      if (!isDirectory) refuse('ENOTDIR', `${request.path} is not a directory`);
      const settings = {
        name,
        target: destination,
        whole,
        path: names,
        everySeconds: every,
        // The other machine parses it, and would refuse every run.
        keep: keep && parseKeep(formatKeep(keep)),
        limit: request.limit,
        accounts,
        expiresOthers: expireOthers,
        parityPercent: request.parity,
        verifySeconds: request.verifyEvery,
      };
      return backups.perform(connection, async (work) => {
        let examined;
        if (!isMirror) {
          const { examine } = await import('./repository-access.js');
          examined = await examine(host, destination, header, work, whole);
        }
        const report = await backups.add(settings, header, replace, work);
        return { ...report, warnings: examined?.warnings ?? [], recovery: recoveryOf(host, settings, examined?.slot) };
      });
    },
  }),
];

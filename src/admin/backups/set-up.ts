/** The operations that define a backup and prepare its destination. */
import * as v from 'valibot';
import { about, integer, text, texts, flag } from '../../base/data/schemas.js';
import { isErrno, refuse } from '../../base/errors.js';
import { ignoreCodes } from '../../base/expected-errors.js';
import { afterChange } from '../../base/values/change.js';
import { isDirectoryAddress } from '../../data/disk/object/directory-address.js';
import { backupReportSchema } from '../../copies/backup/common/backup-report.js';
import type { BackupSettings } from '../../copies/backup/backup-service.js';
import {
  type DestinationAccess,
  isEncrypted,
  keepSchema,
  type Backup,
} from '../../copies/backup/common/definitions.js';
import {
  normaliseDestination,
  destinationsOverlap,
  refuseSealed,
} from '../../copies/backup/destinations/open-destination.js';
import { pathWarnings } from '../../copies/backup/run/path-warnings.js';
import { partAddress } from '../../copies/backup/transfer/part-address.js';
import { formatKeep, parseKeep, type Keep, KEEP_COUNTS } from '../../copies/backup/common/retention.js';
import { type DestinationKind, destinationKind, refuseUnused } from '../../copies/backup/destinations/kinds.js';
import {
  type RepositoryHeader,
  type RepositoryKey,
  repositoryHeaderSchema,
} from '../../copies/backup/repository/api.js';
import { shown, type BackupWork } from '../../copies/backup/common/backup-context.js';
import { parseStoreAddress } from '../../data/disk/s3/address.js';
import { choosePaths } from '../../engine/namespace/api/included-paths.js';
import { NO_SCHEDULE } from '../../pool/jobs/snapshot-schedule.js';
import type { OperationContext } from '../api/operation-context.js';
import { always, operation, scoped, type Parsed } from '../api/operation.js';
import { lookUp } from '../api/paths.js';
import { spelledInPool } from '../api/spelled-paths.js';
import { dryRunField } from '../api/undo.js';
import { RATE_LIMIT_MIN } from '../limits.js';
import {
  address,
  credentials,
  directoryScope,
  key,
  keyFile,
  limit,
  splitBackupPath,
  needWritable,
  off,
  path,
  paths,
  parseBackupPaths,
} from './fields.js';
import { reachDirectory } from './directory-place.js';
import { systemRandom } from '../../base/async/clock.js';
import { Secret } from '../../base/crypto/secret.js';
import { newRepositoryKey, unlockRepository } from '../../copies/backup/repository/keys.js';
import { inheriting } from './earlier-backups.js';
import { expiringPointsField, forecastExpiry, mayExpireMore } from './expiring-points.js';
import { patternMatches, patternMatchesSchema } from './pattern-matches.js';
import { predecessorWarnings } from './predecessor.js';
import { describeRecovery, recoverySchema } from './recovery.js';
import { droppedPaths, replacing } from './replace.js';
import { checkExclusions, exclusionFields, exclusionsAfter, patternWarnings } from './exclusions.js';
import { checkTiming, timingAfter, timingFields } from './timing.js';

/** Returns undefined if the place is empty, or is a directory that does not exist yet. */
async function headerAt(
  context: OperationContext,
  access: DestinationAccess,
  work: BackupWork,
): Promise<RepositoryHeader | undefined> {
  const isDirectory = isDirectoryAddress(access.address);
  if (isDirectory) await reachDirectory(context, access.address, work.signal);
  return context.backups.repositoryHeader(access, work).catch((thrown: unknown) => {
    if (!isDirectory || !isErrno(thrown, 'ENXIO')) throw thrown;
    return undefined;
  });
}

/** Returns what the command would send in `key` and `header`. */
function keyFrom(
  context: OperationContext,
  access: DestinationAccess,
  text: string | null,
  connection: AbortSignal,
): Promise<{ readonly key: RepositoryKey; readonly header?: RepositoryHeader }> {
  return context.backups.perform(connection, async (work) => {
    const secret = text === null ? undefined : new Secret(text);
    const header = await headerAt(context, access, work);
    if (header === undefined) {
      return newRepositoryKey({ clock: work.clock, random: systemRandom }, secret ?? 'unencrypted');
    }
    return { key: await unlockRepository(header, secret) };
  });
}

/** The other machine parses the counts, and would refuse every run. */
function checkedKeep(keep: Keep): Keep | undefined {
  const counts = formatKeep(keep);
  if (counts === '') refuse('EINVAL', 'the count of every period would be 0', 'To keep every point, give --keep all.');
  return parseKeep(counts);
}

/** @param whole the address, if the backup is that of a whole cluster */
async function directoriesOf(
  { pool }: OperationContext,
  typed: readonly string[][],
  whole: string | undefined,
): Promise<Pick<BackupSettings, 'path' | 'included'>> {
  const found: string[][] = [];
  for (const names of typed) {
    if (whole !== undefined && names.length > 0) {
      refuse(
        'EINVAL',
        'the backup of a whole cluster copies all files',
        'Leave out --path, or name one partition, such as NAME.0.',
      );
    }
    const { isDirectory } = await lookUp(pool, shown(names), 'directory');
    if (!isDirectory) refuse('ENOTDIR', `${shown(names)} is not a directory`);
    found.push(await spelledInPool(pool, names));
  }
  return choosePaths(found);
}

function checkSettings({ pool }: OperationContext, kind: DestinationKind, settings: BackupSettings): void {
  const { target, parityPercent } = settings;
  checkTiming(settings);
  checkExclusions(settings);
  refuseUnused(kind, { secrets: [target.key, target.credentials], parityPercent });
  const disks = pool.diskSet.membership.members.map(({ directory }) => directory);
  if (disks.some((disk) => disk.startsWith('s3://') && destinationsOverlap(disk, target.address))) {
    refuse('EINVAL', 'a disk of the pool lies at this address');
  }
}

async function examineRepository(
  context: OperationContext,
  { target, whole }: BackupSettings,
  header: RepositoryHeader | undefined,
  work: BackupWork,
) {
  const { examineDestination } = await import('./repository-access.js');
  return examineDestination(context, target, header, work, whole);
}

async function twinWarnings(
  { backups }: OperationContext,
  { name, target: { key } }: BackupSettings,
): Promise<string[]> {
  const all = await backups.definitions.readable();
  const twin = key && all.find((each) => each.name !== name && each.target.key?.store === key.store);
  if (twin === undefined) return [];
  return [`this is the repository of backup "${twin.name}", or a copy. No point expires while two backups share one.`];
}

interface DefineOptions {
  readonly replace: boolean;
  readonly refuseUnrestored?: boolean | undefined;
  readonly dryRun?: boolean | undefined;
}

function define(
  context: OperationContext,
  kind: DestinationKind,
  settings: BackupSettings,
  header: RepositoryHeader | undefined,
  { replace, refuseUnrestored = false, dryRun = false }: DefineOptions,
  connection: AbortSignal,
) {
  return context.backups.perform(connection, async (work) => {
    const examined = kind.needsKey ? await examineRepository(context, settings, header, work) : undefined;
    const ofPoints = header === undefined ? await predecessorWarnings(context, settings, refuseUnrestored, work) : [];
    const { backups } = context;
    // The other partitions of a cluster may have no repository yet.
    const hasDestination = header === undefined && (settings.whole === undefined || context.cluster?.partition === 0);
    if (dryRun && hasDestination) {
      await backups.withDestination(settings.target, undefined, work, (opened) => opened.points());
    }
    const report = await (dryRun ? backups.rehearse(settings, replace) : backups.add(settings, header, replace, work));
    const warnings = [...(examined?.warnings ?? []), ...ofPoints, ...(await twinWarnings(context, settings))];
    return { ...report, warnings, recovery: describeRecovery(context, settings, examined?.slot) };
  });
}

const changeGuard = about(
  'If most files vanish or change, nothing earlier expires until `backup-confirm`. A new backup has it.',
  v.optional(flag),
);

const matches = about(
  'What each pattern matches now. `backup-set` tells if the request has patterns or paths.',
  v.optional(v.array(patternMatchesSchema)),
);

const setFields = {
  name: text,
  address: about('The place to which the destination has moved.', v.optional(address)),
  credentials,
  paths,
  every: about('In seconds.', v.nullish(integer(1))),
  ...exclusionFields,
  ...timingFields,
  changeGuard,
  keep: about(
    'The periods that it omits keep their counts.',
    v.nullish(v.strictObject(v.entriesFromList(KEEP_COUNTS, v.optional(integer(0))))),
  ),
  limit: v.nullish(integer(RATE_LIMIT_MIN)),
  accounts: v.optional(flag),
  expireOthers: v.optional(flag),
  parity: about('In percent. 0 is none.', v.optional(integer(0, 50))),
  verifyEvery: about('In seconds. 0 is never.', v.optional(integer(0))),
  dryRun: dryRunField,
  ...scoped,
};

function movedTo(
  { cluster }: OperationContext,
  old: Backup,
  request: Parsed<typeof setFields>,
): Pick<BackupSettings, 'target' | 'whole'> {
  const { target, whole } = old;
  if (request.address === undefined && request.credentials === undefined) return { target, whole };
  refuseSealed(target);
  const place = normaliseDestination(request.address ?? whole ?? target.address);
  if (destinationKind(place) !== destinationKind(target.address)) {
    refuse('EINVAL', 'a mirror and a repository cannot take the place of each other', 'Add a new backup.');
  }
  const own = whole === undefined ? place : partAddress(place, cluster?.partition ?? 0);
  const takesKeys = place.startsWith('s3://') && parseStoreAddress(place).profile === undefined;
  if (request.credentials !== undefined && !takesKeys) {
    refuse('EINVAL', 'only an s3:// address without a profile takes credentials');
  }
  const storeKeys = request.credentials ?? (takesKeys ? target.credentials : undefined);
  return { target: { ...target, address: own, credentials: storeKeys }, whole: whole && place };
}

async function changed(
  context: OperationContext,
  old: Backup,
  request: Parsed<typeof setFields>,
): Promise<BackupSettings> {
  const typed = request.paths?.map(splitBackupPath);
  const choice = typed === undefined ? old : await directoriesOf(context, typed, old.whole);
  const counts = { ...NO_SCHEDULE, ...old.keep };
  for (const name of KEEP_COUNTS) counts[name] = request.keep?.[name] ?? counts[name] ?? 0;
  return {
    name: old.name,
    ...movedTo(context, old, request),
    path: choice.path,
    included: choice.included,
    ...exclusionsAfter(old, request),
    ...timingAfter(old, request),
    guardsChanges: request.changeGuard ?? old.guardsChanges,
    keyFile: old.keyFile,
    keep: afterChange(old.keep, request.keep && checkedKeep(counts)),
    limit: afterChange(old.limit, request.limit),
    accounts: request.accounts ?? old.accounts,
    expiresOthers: request.expireOthers ?? old.expiresOthers,
    parityPercent: request.parity ?? old.parityPercent,
    verifySeconds: request.verifyEvery ?? old.verifySeconds,
  };
}

const accountWarnings = (
  settings: BackupSettings,
  { accounts }: { readonly accounts?: boolean | undefined },
): string[] =>
  accounts === false && isEncrypted(settings)
    ? ['an encrypted repository always gets the S3 users, keys and policies.']
    : [];

const AUDITED_SETTINGS = [
  'paths',
  'exclude',
  'clearExcludes',
  'excludeCaches',
  'every',
  'at',
  'away',
  'changeGuard',
  'keep',
  'limit',
  'accounts',
  'expireOthers',
  'parity',
  'verifyEvery',
  'dryRun',
] as const;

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
        'The header of the repository. Null if the place is empty, or is a directory that does not exist yet.',
        v.nullable(repositoryHeaderSchema),
      ),
    }),
    audit: { fields: ['address'], when: always },
    async run(context, request, { connection }) {
      const access = { ...request, address: normaliseDestination(request.address) };
      const header = await context.backups.perform(connection, (work) => headerAt(context, access, work));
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
      path: about('The default is `/`.', v.optional(path)),
      paths,
      every: about(
        'In seconds. With null, or without it in a new backup, it runs only on request.',
        v.nullish(integer(1)),
      ),
      ...exclusionFields,
      ...timingFields,
      changeGuard,
      keyFile,
      keep: about('Without it, nothing expires.', v.optional(keepSchema)),
      accounts: about(
        'Users, keys and policies are copied too. An encrypted repository always gets them.',
        v.optional(flag),
      ),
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
      dryRun: dryRunField,
      refuseUnrestored: about(
        "If the destination holds another pool's files, which this pool has not restored, the request fails with the " +
          'subcode `not-restored`. Otherwise that is a warning.',
        v.optional(flag),
      ),
      ...scoped,
    },
    // The other partitions follow partition 0, which has refused a name that exists.
    route: { definition: 'new', others: () => ({ header: undefined, replace: true }), repeatsWith: '--replace' },
    answer: v.object({
      ...backupReportSchema.entries,
      warnings: v.optional(texts),
      recovery: v.optional(recoverySchema),
      expiring_points: expiringPointsField,
      matches,
    }),
    audit: {
      fields: ['name', 'address', 'path', ...AUDITED_SETTINGS, 'replace'],
    },
    async run(context, request, { connection }) {
      const { backups } = context;
      const { name, secret, keep, accounts = false, expireOthers, replace } = request;
      const place = { address: normaliseDestination(request.address), credentials: request.credentials };
      const partition = request.partitions === 'all' ? context.cluster?.partition : undefined;
      const whole = partition === undefined ? undefined : place.address;
      const choice = await directoriesOf(context, parseBackupPaths({ ...request, path: request.path ?? '/' }), whole);
      needWritable(context);
      if (secret !== undefined && (request.key ?? request.header) !== undefined) {
        refuse('EINVAL', '"secret" excludes "key" and "header"');
      }

      const kind = destinationKind(place.address);
      refuseUnused(kind, { secrets: [secret, request.header] });
      const { header, key: repositoryKey } =
        secret === undefined ? request : await keyFrom(context, place, secret, connection);
      const ownAddress = partition === undefined ? place.address : partAddress(place.address, partition);
      const destination = { ...place, address: ownAddress, key: repositoryKey };
      if (header !== undefined && header.id !== destination.key?.store) {
        refuse('EINVAL', 'the key does not belong to the header');
      }

      const wanted = {
        name,
        target: destination,
        whole,
        ...choice,
        ...exclusionsAfter({}, request),
        ...timingAfter({}, request),
        guardsChanges: request.changeGuard,
        keyFile: request.keyFile === undefined ? undefined : { path: request.keyFile },
        keep: keep && checkedKeep(keep),
        limit: request.limit,
        accounts,
        expiresOthers: expireOthers,
        parityPercent: request.parity,
        verifySeconds: request.verifyEvery,
      };
      const old = replace ? await backups.definitions.get(name).catch(ignoreCodes('ENOENT')) : undefined;
      const { settings, warnings } =
        old === undefined ? await inheriting(context.pool, wanted, request) : replacing(old, wanted, request);
      warnings.push(...accountWarnings(settings, request));
      const ofPaths = await pathWarnings(backups.backupContext, settings);
      checkSettings(context, kind, settings);
      const found = await patternMatches(backups.backupContext, settings);
      // The count comes first, because the schedule may run the backup as soon as it is stored.
      const expiry = header === undefined ? await forecastExpiry(context, old, settings, connection) : { warnings: [] };
      const answer = await define(context, kind, settings, header, request, connection);
      const ofPatterns = patternWarnings(settings, found, settings.exclude);
      const all = [...answer.warnings, ...warnings, ...expiry.warnings, ...ofPaths, ...ofPatterns];
      return { ...answer, ...expiry, matches: found, warnings: all };
    },
  }),
  operation({
    name: 'backup-set',
    summary: 'Change a backup; omitted fields keep their values, and null removes one',
    access: 'console-or-named',
    extraScope: directoryScope,
    changes: true,
    request: setFields,
    route: { definition: 'existing' },
    answer: v.object({ ...backupReportSchema.entries, warnings: texts, matches, expiring_points: expiringPointsField }),
    audit: {
      fields: ['name', 'address', ...AUDITED_SETTINGS],
    },
    async run(context, request, { connection }) {
      const { backups } = context;
      needWritable(context);
      const warnings: string[] = [];
      const present = await backups.definitions.get(request.name);
      const wanted = await changed(context, present, request);
      const asks = request.dryRun === true || mayExpireMore(present, wanted);
      const expiry = asks ? await forecastExpiry(context, present, wanted, connection) : { warnings: [] };
      const change = async (old: Backup, work: BackupWork): Promise<BackupSettings> => {
        const settings = await changed(context, old, request);
        const kind = destinationKind(settings.target.address);
        checkSettings(context, kind, settings);
        const dropped = droppedPaths(old, settings);
        if (dropped.length > 0) warnings.push(`the new paths take the place of ${dropped.join(', ')}.`);
        if (request.paths !== undefined) warnings.push(...(await pathWarnings(backups.backupContext, settings)));
        warnings.push(...expiry.warnings, ...accountWarnings(settings, request));
        if (settings.target === old.target) return settings;
        const examined = kind.needsKey ? await examineRepository(context, settings, undefined, work) : undefined;
        warnings.push(...(examined?.warnings ?? []));
        warnings.push(...(await predecessorWarnings(context, settings, false, work)));
        return settings;
      };
      const report = await backups.perform(connection, async (work) => {
        if (request.dryRun === true) return backups.rehearse(await change(present, work), true);
        return backups.edit(request.name, work, (old) => change(old, work));
      });
      if (request.address !== undefined && report.last_good === null && request.dryRun !== true) {
        warnings.push('the new address has no current copy until the next run.');
      }
      if ((request.exclude ?? request.paths) === undefined) return { ...report, ...expiry, warnings };

      const found = await patternMatches(backups.backupContext, wanted);
      // Other paths can leave an earlier pattern without a match.
      warnings.push(...patternWarnings(wanted, found, request.paths === undefined ? request.exclude : wanted.exclude));
      return { ...report, ...expiry, warnings, matches: found };
    },
  }),
];

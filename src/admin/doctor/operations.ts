/** The operations that report what could still lose a pool's files, and that dismiss such a check. */
import * as v from 'valibot';
import { slotFingerprint } from '../../base/crypto/key-slots.js';
import { about, flag, integer, text } from '../../base/data/schemas.js';
import { asOperatingError, type OperatingError, orElse, refuse } from '../../base/errors.js';
import type { Backup } from '../../copies/backup/common/definitions.js';
import { isStoreAddress } from '../../data/disk/identity/disk-opener.js';
import { isDirectoryAddress } from '../../data/disk/object/directory-address.js';
import { parseStoreAddress } from '../../data/disk/s3/address.js';
import { digestSecret } from '../../frontend/console/api/secrets.js';
import { isMountpointLocked } from '../../frontend/fuse/mountpoint-lock.js';
import { findStrayFolders } from '../../frontend/fuse/stray-files.js';
import type { IndexStore } from '../../metadata/index/api/index-store.js';
import { dismissedKey, encodeSetting, jsonSetting } from '../../metadata/index/schema/pool-rows.js';
import { clusterOfPartition } from '../../pool/config/partition-name.js';
import { readBootState } from '../../pool/config/units.js';
import { timedScrubSeconds } from '../../pool/jobs/scrub-schedule.js';
import type { StatusReport } from '../monitoring/api/status-report.js';
import type { OperationContext } from '../api/operation-context.js';
import { isInOwnMount } from '../api/own-mount.js';
import { operation } from '../api/operation.js';
import { fleetingDirectories } from '../disks/bare-directories.js';
import { bucketEvidence } from './bucket-access.js';
import type { DoctorEvidence, DoctorFinding } from './examine.js';
import { keyFileFlaw } from './key-files.js';
import { isOnOtherMachine } from './machines.js';
import { findNeighbours } from './neighbours.js';
import { doctorReport, doctorReportSchema, type DoctorReport, type DoctorCheck } from './report.js';
import { formatSnapshotPath } from '../api/paths.js';
import { excludedEverywhere, uncoveredPaths } from './uncovered.js';
import { ignoreAsUnknown } from '../../base/expected-errors.js';

/**
 * Returns true if a bucket of this pool has the header of a repository at this address, whatever name leads to the
 * server.
 */
async function isInOwnBucket({ store }: OperationContext, address: string): Promise<boolean> {
  const { bucket: name, prefix } = parseStoreAddress(address);
  const bucket = store.buckets.get(name);
  if (bucket === undefined) return false;
  const headerPrefix = prefix === '' ? 'ostraka-backup.' : `${prefix}/ostraka-backup.`;
  const { objects } = await store.list(bucket, { prefix: headerPrefix, delimiter: '', after: '', limit: 1 });
  return objects.length > 0;
}

async function fleetingPlaces(
  context: OperationContext,
  { disks, survival }: StatusReport,
  backups: readonly string[],
): Promise<Map<string, string>> {
  const places = disks.map(({ path }) => path);
  const addresses = [...places, ...backups];
  // If all disks share one device, another check says that its failure loses everything.
  const found = await fleetingDirectories(
    addresses.filter(isDirectoryAddress),
    context.isServer,
    survival?.on_one_device === true ? [] : places.filter(isDirectoryAddress),
  );
  for (const address of backups.filter(isDirectoryAddress)) {
    if (await isInOwnMount(context, address)) found.set(address, "lies in the pool's own mount, and is lost with it");
  }
  for (const address of addresses.filter(isStoreAddress)) {
    const isInPool = await isInOwnBucket(context, address).catch(orElse(false));
    if (isInPool) found.set(address, 'lies in a bucket of this pool, and is lost with it');
  }
  return found;
}

async function backupEvidence(
  context: OperationContext,
  backups: readonly Backup[],
): Promise<Pick<DoctorEvidence, 'elsewhere' | 'keyFileFlaws' | 'uncovered'>> {
  const elsewhere = new Set<string>();
  const keyFileFlaws = new Map<string, string>();
  for (const backup of backups) {
    const isElsewhere = await isOnOtherMachine(backup).catch(orElse(false));
    if (isElsewhere) elsewhere.add(backup.target.address);
    const flaw = await keyFileFlaw(context, backup);
    if (flaw !== undefined) keyFileFlaws.set(backup.name, flaw);
  }
  return {
    elsewhere,
    keyFileFlaws,
    uncovered: await uncoveredPaths(context.backups.backupContext, backups).catch(ignoreAsUnknown),
  };
}

async function mountEvidence(
  { mount, hidesFiles }: OperationContext,
  { mountpoint }: StatusReport,
): Promise<Pick<DoctorEvidence, 'isKernelTested' | 'isMountpointLocked' | 'strayFolders' | 'hidesFiles'>> {
  if (mount === undefined || mountpoint === null) return {};
  return {
    isKernelTested: mount.connection().isKernelTested,
    isMountpointLocked: await isMountpointLocked(mountpoint),
    strayFolders: await findStrayFolders(mountpoint),
    hidesFiles: await hidesFiles?.(),
  };
}

async function findings(context: OperationContext): Promise<DoctorFinding[]> {
  const { pool, clock, backups, events, scheduler } = context;
  const status = await context.status();
  const definitions = await backups.definitions.all().catch(orElse([]));
  // The address of a disk that is away leads to some other file system.
  const present = definitions.filter(({ awaySeconds, isAway }) => awaySeconds === undefined || isAway !== true);
  const addresses = present.map(({ target }) => target.address);
  const backupKeys = new Map<string, string>();
  for (const { name, target } of definitions) {
    const { key, sealed, address } = target;
    const isEncrypted = key?.master !== undefined || sealed !== undefined;
    if (isEncrypted) backupKeys.set(name, key?.slot === undefined ? address : slotFingerprint(key.slot));
  }

  const { poolId, members } = pool.diskSet.membership;
  const neighbours = await findNeighbours(context.folders, poolId, members);

  const leftOut = await pool.namespace.snapshots.exclusions.list();

  const boot = context.isServer || context.cluster !== undefined ? undefined : await readBootState(status.pool);
  const hasTimer = boot?.startsScrubTimer === true;

  const { examinePool } = await import('./examine.js');
  return examinePool({
    status,
    now: clock.now().seconds,
    scrubs: pool.jobs.history('scrub'),
    scrubIntervalSeconds: hasTimer
      ? timedScrubSeconds(pool.settingsStore.stored)
      : pool.settings.scrubIntervalMs / 1000,
    rebuildAfterSeconds: pool.settings.rebuildAfterMs / 1000,
    rebuildObstacles: await pool.deadDisks.outlook(neighbours.sharedDisks),
    neighbours: neighbours.pools,
    scheduled: pool.namespace.snapshots.all().flatMap(({ scheduled, created }) => (scheduled ? created.seconds : [])),
    skippedAt: await scheduler.skippedAt(),
    scheduleFailure: scheduler.task.failure?.message,
    receivers: await events.receivers().catch((thrown: unknown) => asOperatingError(thrown).message),
    poolKeys: pool.keySlots?.list.slots.map(slotFingerprint).join(),
    cluster: context.cluster && {
      name: clusterOfPartition(status.pool, context.cluster.partition),
      problems: (await context.cluster.shared?.problems()) ?? [],
    },
    backupKeys,
    boot,
    fleeting: await fleetingPlaces(context, status, addresses),
    excluded: excludedEverywhere(definitions),
    withoutSnapshots: leftOut
      .filter(({ obstacle }) => obstacle === undefined)
      .map(({ path }) => formatSnapshotPath(path)),
    ...(await backupEvidence(context, definitions)),
    ...(await mountEvidence(context, status)),
    ...(await bucketEvidence(context)),
  });
}

const markOf = ({ id, cause }: DoctorFinding): string => digestSecret(`${id}\n${cause}`).slice(0, 16);

/** A damaged row dismisses nothing. */
const readMarks = async (view: Pick<IndexStore, 'get'>): Promise<string[]> =>
  (await jsonSetting(view, dismissedKey(), v.array(text))) ?? [];

async function report({ pool, cluster }: OperationContext, found: readonly DoctorFinding[]): Promise<DoctorReport> {
  const marks = await readMarks(pool.index);
  return doctorReport(
    found.map((finding): DoctorCheck => {
      const { id, threat, state, message, command, action } = finding;
      const shown = state === 'open' && marks.includes(markOf(finding)) ? 'dismissed' : state;
      const check: DoctorCheck = { id, threat, state: shown, message, command, action };
      return cluster === undefined ? check : { ...check, partition: cluster.partition };
    }),
  );
}

const route = { merge: (answers: readonly DoctorReport[]) => doctorReport(answers.flatMap(({ points }) => points)) };

function unanswered(partition: number, { message }: OperatingError): DoctorReport {
  const check = { id: 'partition', threat: 'disk', state: 'open', command: null, action: null, partition } as const;
  return doctorReport([{ ...check, message: `This partition could not be examined: ${message}.` }]);
}

export const doctorOperations = [
  operation({
    name: 'doctor',
    summary: "Report what could still lose the pool's files",
    access: 'console',
    changes: false,
    request: {},
    answer: doctorReportSchema,
    route: { ...route, unanswered },
    run: async (context) => report(context, await findings(context)),
  }),
  operation({
    name: 'doctor-dismiss',
    summary: 'Dismiss an open point until its cause changes, or take that back; report all points',
    access: 'console',
    changes: true,
    request: {
      id: text,
      dismissed: v.optional(flag, true),
      partition: about('In a cluster, the default is all partitions.', v.optional(integer(0))),
    },
    answer: doctorReportSchema,
    route,
    audit: { fields: ['id', 'dismissed', 'partition'] },
    async run(context, { id, dismissed, partition }) {
      const { pool, cluster } = context;
      const found = await findings(context);
      const open = found.filter(({ state }) => state === 'open');
      const chosen =
        partition === undefined || partition === cluster?.partition ? open.find((each) => each.id === id) : undefined;
      if (chosen === undefined && cluster === undefined) {
        refuse('ENOENT', `the point "${id}" is not open`, '"ostraka doctor" lists the points.');
      }
      if (chosen === undefined) return report(context, found);
      pool.namespace.objects.checkWritable();
      await pool.index.transact(async (tx) => {
        const before = await readMarks(tx);
        // Marks whose cause is gone are dropped, which bounds the row.
        const marks = open.filter((each) => (each === chosen ? dismissed : before.includes(markOf(each)))).map(markOf);
        tx.put(dismissedKey(), encodeSetting(JSON.stringify(marks)));
      });
      await pool.index.durable();
      return report(context, found);
    },
  }),
];

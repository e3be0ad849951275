/**
 * Looks into the points of a pool's own backups. No token can read the content of a file in them. Only the console's
 * operator and the owner of the control socket can, who may also read the pool's own files.
 */
import * as v from 'valibot';
import { autoClose } from '../../base/auto-close.js';
import { about, count, text, texts } from '../../base/data/schemas.js';
import { refuse } from '../../base/errors.js';
import type { BackupService } from '../../copies/backup/backup-service.js';
import type { OpenPoint } from '../../copies/backup/restore/browse/backup-reader.js';
import { fileReportSchema } from '../../copies/backup/restore/browse/file-report.js';
import { accessSchema } from '../../copies/backup/common/definitions.js';
import { openDestination, refuseSealed } from '../../copies/backup/destinations/open-destination.js';
import { incompleteSchema, pointReportSchema } from '../../copies/backup/common/results.js';
import type { BackupWork } from '../../copies/backup/common/backup-context.js';
import { destinationKind } from '../../copies/backup/destinations/kinds.js';
import type { ArchiveSource, BackupSelection } from '../../frontend/console/api/archive-source.js';
import { always, operation } from '../api/operation.js';
import { splitBackupPath, path } from './fields.js';
import { ownBackup } from './own-backup.js';
import { ignoreReportedElsewhere } from '../../base/expected-errors.js';

async function withPoint<T>(
  backups: BackupService,
  { name, point }: { readonly name: string; readonly point?: string | undefined },
  work: BackupWork,
  use: (point: OpenPoint) => Promise<T>,
): Promise<T> {
  const { random, cluster } = backups.backupContext;
  const backup = await backups.definitions.get(name);
  const { target, whole, damage } = backup;
  if (!destinationKind(target.address).listsNamesAlone) {
    refuse(
      'ENOTSUP',
      'another pool lists its files only by sending all their data',
      'Look at the snapshots on that machine, or use "ostraka backup ls".',
    );
  }
  const { BackupReader } = await import('../../copies/backup/restore/browse/backup-reader.js');
  const partition = whole === undefined ? undefined : (cluster?.partition ?? 0);
  const connect = (address: string) => openDestination({ ...target, address }, { ...work, random });
  await using reader = autoClose(new BackupReader(connect, whole ?? target.address, partition));
  const opened = await reader.open({ point, own: ownBackup(backups.backupContext, backup), damaged: damage?.points });
  return await use(opened);
}

/**
 * Opens the selected paths of a restore point, for a download as an archive. The point stays open until the result is
 * closed, or the daemon stops.
 */
export async function openSelection(
  backups: BackupService,
  { backup: name, point, paths }: BackupSelection,
): Promise<ArchiveSource> {
  const { ArchiveSelection } = await import('../../copies/backup/restore/browse/selection.js');
  const closer = new AbortController();
  const close = async (): Promise<void> => {
    closer.abort();
    await held.catch(ignoreReportedElsewhere);
  };
  const opened = Promise.withResolvers<OpenPoint>();
  const held = backups.perform(closer.signal, (work) =>
    withPoint(backups, { name, point }, work, async (open) => {
      work.signal.throwIfAborted();
      opened.resolve(open);
      await new Promise((resolve) => work.signal.addEventListener('abort', resolve));
      return open;
    }),
  );
  return new ArchiveSelection(await Promise.race([opened.promise, held]), paths, close);
}

export const browseOperations = [
  operation({
    name: 'backup-access',
    summary: 'Return what opens a backup, for a command that reads its destination itself',
    route: 'one',
    access: 'socket',
    changes: false,
    discloses: true,
    request: { name: text },
    answer: v.object({
      access: accessSchema,
      whole: about("The address of a whole cluster's backup, of which `access` is one part.", v.optional(text)),
      partition: v.optional(count),
      own: v.object({ pool: text, lastState: v.optional(text) }),
      damaged: about('The points that a check has found incomplete.', texts),
    }),
    audit: { fields: ['name'], when: always },
    async run({ backups, cluster }, { name }) {
      const backup = await backups.definitions.get(name);
      const { target, whole, damage } = backup;
      refuseSealed(target);
      const own = ownBackup(backups.backupContext, backup);
      const partition = whole === undefined ? undefined : (cluster?.partition ?? 0);
      return { access: target, whole, partition, own, damaged: damage?.points ?? [] };
    },
  }),
  operation({
    name: 'backup-files',
    summary: "List a directory of a point in a backup's repository, by the bytes of the names",
    route: 'one',
    access: 'console',
    changes: false,
    request: {
      name: text,
      point: about('A point as `backup-points` names it. The default is as in `backup-restore`.', v.optional(text)),
      path: about('From the top of what was copied. Write a byte that is not UTF-8 as `\\xNN`.', v.optional(path, '/')),
      after: about('The `next` of the page before.', v.optional(v.pipe(text, v.regex(/^([0-9a-f]{2}){0,255}$/)))),
    },
    answer: v.object({
      point: pointReportSchema,
      items: v.array(fileReportSchema),
      next: about('The `after` of the next page.', v.nullable(text)),
      incomplete: about('What damage keeps from being listed.', v.optional(incompleteSchema)),
    }),
    async run({ backups }, request, { connection }) {
      const names = splitBackupPath(request.path);
      const { directoryPage } = await import('../../copies/backup/restore/browse/directory-page.js');
      return backups.perform(connection, (work) =>
        withPoint(backups, request, work, async (point) => {
          const page = await directoryPage(point, names, request.after);
          return { point: point.report, ...page };
        }),
      );
    },
  }),
];

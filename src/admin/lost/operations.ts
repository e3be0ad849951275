/** The operations on files that have lost data. */
import * as v from 'valibot';
import { about, flag, text, count } from '../../base/data/schemas.js';
import { operation } from '../api/operation.js';
import { transfer } from '../backups/fields.js';
import { TransferTask } from '../backups/transfer-task.js';
import { LOST_FILES_MAX } from '../limits.js';
import { lostListSchema, fileIdSchema, putBackSchema } from './reports.js';

export const lostOperations = [
  operation({
    name: 'lost-list',
    summary: 'List the files with lost data, or with data that was given up',
    route: 'each',
    access: 'console',
    changes: false,
    request: {
      givenUp: v.optional(flag, false),
      after: about('The last file of the previous page.', v.optional(fileIdSchema)),
    },
    answer: lostListSchema,
    async run({ pool }, { givenUp, after }) {
      const { listLost } = await import('./lost-files.js');
      return listLost(pool, givenUp, after);
    },
  }),
  operation({
    name: 'lost-put-back',
    summary: "Put a file's lost data back from a copy on the server",
    route: 'each',
    access: 'named',
    changes: true,
    request: { file: fileIdSchema, copy: v.pipe(text, v.startsWith('/')), unverified: v.optional(flag, false) },
    answer: putBackSchema,
    audit: { fields: ['file', 'copy', 'unverified'], answer: ['bytes', 'verified_by'] },
    async run({ pool }, { file, copy, unverified }) {
      const { putBackFile } = await import('./lost-files.js');
      return putBackFile(pool, file, copy, unverified);
    },
  }),
  operation({
    name: 'lost-from-backup',
    summary: 'Put back all lost data that a backup has',
    route: 'each',
    access: 'console',
    changes: true,
    request: { name: about('A backup of this pool.', text), unverified: v.optional(flag, false) },
    ...transfer,
    audit: { fields: ['name', 'unverified'], answer: ['outcome'] },
    async run(context, { name, unverified }, { connection }) {
      const { putBackFromBackup } = await import('./from-backup.js');
      return TransferTask.begin(context, connection, async (work) => ({
        put_back: await putBackFromBackup(context, name, unverified, work),
      }));
    },
  }),
  operation({
    name: 'lost-give-up',
    summary: 'Give up the lost data of files',
    route: 'each',
    access: 'token',
    changes: true,
    request: { files: v.pipe(v.array(fileIdSchema), v.maxLength(LOST_FILES_MAX)) },
    answer: v.object({ bytes: count }),
    audit: { fields: ['files'], answer: ['bytes'] },
    async run({ pool }, { files }) {
      const { giveUpFiles } = await import('./lost-files.js');
      return giveUpFiles(pool, files);
    },
  }),
];

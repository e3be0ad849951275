/** The operations on files that have lost data. */
import * as v from 'valibot';
import { flag, text, count } from '../../base/data/schemas.js';
import { operation } from '../api/operation.js';
import { LOST_FILES_MAX } from '../limits.js';
import { lostListSchema, fileIdSchema, putBackSchema } from './reports.js';

export const lostOperations = [
  operation({
    name: 'lost-list',
    summary: 'List the files with lost data, or with data that was given up',
    access: 'token',
    changes: false,
    request: { givenUp: v.optional(flag, false) },
    answer: lostListSchema,
    run: async ({ pool }, { givenUp }) => (await import('./lost-files.js')).listLost(pool, givenUp),
  }),
  operation({
    name: 'lost-put-back',
    summary: "Put a file's lost data back from a copy on the server",
    access: 'named',
    changes: true,
    request: { file: fileIdSchema, copy: v.pipe(text, v.startsWith('/')), unverified: v.optional(flag, false) },
    answer: putBackSchema,
    audit: { fields: ['file', 'copy', 'unverified'], answer: ['bytes', 'verified_by'] },
    run: async ({ pool }, { file, copy, unverified }) => (await import('./lost-files.js')).putBackFile(pool, file, copy, unverified),
  }),
  operation({
    name: 'lost-give-up',
    summary: 'Give up the lost data of files',
    access: 'token',
    changes: true,
    request: { files: v.pipe(v.array(fileIdSchema), v.maxLength(LOST_FILES_MAX)) },
    answer: v.object({ bytes: count }),
    audit: { fields: ['files'], answer: ['bytes'] },
    run: async ({ pool }, { files }) => (await import('./lost-files.js')).giveUpFiles(pool, files),
  }),
];

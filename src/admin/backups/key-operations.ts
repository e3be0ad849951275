/** The operations that describe and change what opens a backup. */
import * as v from 'valibot';
import { must } from '../../base/assert.js';
import { slotKeySchema } from '../../base/crypto/key-slot-format.js';
import { about, flag, text } from '../../base/data/schemas.js';
import { crashOnBug, refuse } from '../../base/errors.js';
import { refuseSealed } from '../../copies/backup/destinations/open-destination.js';
import { operation, scoped } from '../api/operation.js';
import { directoryScope, keyFile, needWritable } from './fields.js';
import { type BackupRecoveryInfo, describeRecovery, recoverySchema } from './recovery.js';
import { sheetLines, buildRecoverySheet } from './sheet.js';

export const keyOperations = [
  operation({
    name: 'backup-sheet',
    summary: 'Return what a new machine must know to restore a backup',
    route: 'each',
    access: 'console',
    changes: false,
    request: { name: text },
    answer: v.object({
      ...recoverySchema.entries,
      sheet: about('The recovery sheet, as the command prints it.', v.optional(text)),
    }),
    async run(context, { name }, { connection }) {
      const backup = await context.backups.definitions.get(name);
      const { target } = backup;
      const { key } = target;
      refuseSealed(target);

      const { pool } = await context.status();
      const withSheet = (recovery: BackupRecoveryInfo) => ({
        ...recovery,
        sheet: sheetLines(pool, name, buildRecoverySheet(pool, recovery)).join('\n'),
      });
      if (key?.master === undefined) return withSheet(describeRecovery(context, backup));

      const { backupRepositoryOptions, readCurrentSlot } = await import('./repository-access.js');
      // Another pool may have changed the key, so the pool's own copy serves only while the repository is away.
      const slot = await context.backups
        .perform(connection, (work) => readCurrentSlot(backupRepositoryOptions(context, target, work), key))
        .catch((thrown: unknown) => {
          crashOnBug(thrown);
          if (key.slot === undefined) throw thrown;
          return key.slot;
        });
      return withSheet(describeRecovery(context, backup, slot));
    },
  }),
  operation({
    name: 'backup-change-key',
    summary: "Replace the key that opens a backup's repository",
    access: 'named',
    extraScope: directoryScope,
    changes: true,
    request: {
      name: text,
      slotKey: about('The command derives it from the new key.', slotKeySchema),
      keyFile,
      ...scoped,
    },
    answer: v.object({
      recovery: recoverySchema,
      old_key_opens: about('The store has not let an earlier header be deleted. Later runs try again.', flag),
    }),
    audit: { fields: ['name'], answer: ['old_key_opens'] },
    route: {
      definition: 'existing',
      merge: (answers) => ({
        ...must(answers[0], 'a partition has answered'),
        old_key_opens: answers.some((each) => each.old_key_opens),
      }),
    },
    async run(context, { name, slotKey, keyFile: path }, { connection }) {
      const { backups } = context;
      const { changeRepositoryKey, backupRepositoryOptions } = await import('./repository-access.js');
      needWritable(context);
      return backups.perform(connection, (work) =>
        backups.change(name, work, async (backup) => {
          const { target } = backup;
          refuseSealed(target);
          if (target.key?.master === undefined) {
            refuse(
              'EINVAL',
              `the backup "${name}" has no key`,
              'To encrypt it, add a backup with a key at a new address.',
            );
          }
          const file = path === undefined ? backup.keyFile && { ...backup.keyFile, isReplaced: true } : { path };
          const { slot, oldKeyOpens } = await changeRepositoryKey(
            backupRepositoryOptions(context, target, work),
            target.key,
            slotKey,
            (key) => backups.definitions.put({ ...backup, keyFile: file, target: { ...target, key } }),
          );
          return { recovery: describeRecovery(context, backup, slot), old_key_opens: oldKeyOpens };
        }),
      );
    },
  }),
];

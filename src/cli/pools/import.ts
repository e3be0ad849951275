/** `ostraka import`: registers an existing pool on this machine, using only what is on its disks. */
import type { Command } from 'commander';
import { plural } from '../../base/plural.js';
import { slotListsOf } from '../../admin/client/unlock.js';
import { importPool } from '../../admin/offline/import-pool.js';
import { notEncrypted } from '../../pool/key-check.js';
import { unlockSlots } from '../keys/find-key.js';
import { pathToRemember, REMEMBER_HELP } from '../keys/key-settings.js';
import { checkKeyFilePlace } from '../keys/read-secret.js';
import { beginAction } from '../shared/audited.js';
import type { Context } from '../shared/context.js';
import { definitionReport } from './definition-report.js';

export function addImport(program: Command, context: Context): void {
  const { folders, output } = context;
  program
    .command('import')
    .description('register an existing pool on this machine, such as one moved from another machine')
    .requiredOption('--disk <DIR...>', "the pool's disks, stores and witnesses")
    .option('--name <NAME>', "the pool's name on this machine (default: the name stored on its disks)")
    .option('--remember-key-file', REMEMBER_HELP)
    .option('--json', 'print JSON')
    .addHelpText('after', '\nExample:\n  ostraka import --disk /mnt/a /mnt/b /mnt/c\n')
    .action(async (options: { disk: string[]; name?: string; rememberKeyFile?: boolean }) => {
      const keyFile = options.rememberKeyFile === true ? await pathToRemember(context.keyFile) : undefined;
      const { definition, missing } = await importPool({
        folders,
        directories: options.disk,
        name: options.name,
        keyFile,
        verifyKey: async (pool, superblocks) => {
          if (pool.encryption !== undefined) await unlockSlots(context, pool, slotListsOf(superblocks));
          else if (context.keyFile !== undefined) throw notEncrypted(pool);
          if (keyFile !== undefined) await checkKeyFilePlace(context, keyFile, { directories: options.disk });
        },
      });
      const directories = definition.members.map(({ directory }) => directory);
      await beginAction(context, definition.name, 'import', { directories })('ok');
      for (const directory of missing) output.warning(`a disk or witness of this pool was not given; it was last seen at ${directory}`);
      output.line(`Imported pool "${definition.name}" (${definition.code}, ${plural(definition.members.length, 'member')}).`);
      output.line(`It keeps the settings that are stored on its disks. Show them with: ostraka settings ${definition.name}`);
      if (Object.keys(definition.settings).length === 0)
        output.line('A setting that was only in a lost pool definition, where version 0.1.0 kept all of them, has its default again.');
      output.line(`Mount it with: ostraka mount ${definition.name} MOUNTPOINT`);
      output.result({ ...definitionReport(definition), missing });
    });
}

/** `ostraka init`: creates a pool from empty directories, each normally on its own disk. */
import type { Command } from 'commander';
import { plural } from '../../base/plural.js';
import { formatCode, parseCode } from '../../base/values/code.js';
import { createPool } from '../../daemon/offline/create-pool.js';
import { beginAction } from '../shared/audited.js';
import type { Context } from '../shared/context.js';
import { definitionReport } from './definition-report.js';

interface InitOptions {
  readonly disk: string[];
  readonly code?: string;
  readonly witness?: string[];
  readonly zone?: string[];
}

export function addInit(program: Command, context: Context): void {
  const { folders, output } = context;
  program
    .command('init')
    .description('create a pool from empty directories, each on its own disk')
    .argument('<NAME>', "the pool's name: letters, digits, dots, dashes and underscores")
    .requiredOption('--disk <DIR...>', "the directories that become the pool's disks")
    .option(
      '--code <K+M>',
      'the number of data and parity shards; the pool survives the loss of M disks (default: by the number of disks, 4+2 for six)',
    )
    .option('--witness <DIR...>', 'small directories on other devices that store the index but no shards')
    .option('--zone <DIR=LABEL...>', 'put a disk in a zone; disks in a zone can fail together, so a zone gets at most M shards of a blob')
    .option('--json', 'print JSON')
    .addHelpText('after', '\nExample:\n  ostraka init photos --code 4+2 --disk /mnt/{a,b,c,d,e,f}\n')
    .action(async (name: string, options: InitOptions) => {
      const { definition, membership, warnings, notes } = await createPool({
        folders,
        name,
        disks: options.disk,
        code: options.code === undefined ? undefined : parseCode(options.code),
        witnesses: options.witness ?? [],
        zones: options.zone ?? [],
      });
      const directories = definition.members.map(({ directory }) => directory);
      await beginAction(context, name, 'init', { code: definition.code, directories })('ok');
      for (const warning of warnings) output.warning(warning);
      for (const note of notes) output.line(note);
      const data = membership.members.filter(({ role }) => role === 'data').length;
      const voters = membership.members.filter(({ voter }) => voter).length;
      output.line(`Pool "${name}" is ready: ${plural(data, 'disk')}, code ${formatCode(membership)}, ${plural(voters, 'voter')}.`);
      output.line(`Mount it with: ostraka mount ${name} MOUNTPOINT`);
      output.result({ ...definitionReport(definition), voters, warnings, notes });
    });
}

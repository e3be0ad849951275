/** `ostraka completion`: prints the completion script for a shell, or the pool names that such a script asks for. */
import { Argument, type Command } from 'commander';
import { OperatingError, orElse } from '../../base/errors.js';
import { foldersOf, type Folders } from '../../config/folders.js';
import { definedPools } from '../../config/pool-definition.js';
import type { Context } from '../shared/context.js';
import { completionScript, SHELLS, type Shell } from './scripts.js';

const HELP = `
The Debian package installs completion for all three shells. Otherwise, add the
line for your shell to ~/.bashrc, to ~/.zshrc (after compinit) or to
~/.config/fish/config.fish.

Example:
  ostraka completion fish | source
  source <(ostraka completion bash)
  source <(ostraka completion zsh)
`;

/** A user without pools is probably typing a command for sudo, and gets root's pools. */
async function poolNames(folders: Folders): Promise<string[]> {
  const own = await definedPools(folders);
  return own.length > 0 ? own : definedPools(foldersOf(process.env, 0)).catch(orElse([]));
}

/** @param wholeProgram builds the command with all verbs */
export function addCompletion(program: Command, { folders, output }: Context, wholeProgram: () => Promise<Command>): void {
  program
    .command('completion')
    .description('print the script with which a shell completes commands, options, pools and paths')
    .addArgument(new Argument('[SHELL]', 'the shell').choices(SHELLS))
    .option('--pools', 'print the names of the pools instead, without accessing their disks')
    .option('--json', 'print JSON')
    .addHelpText('after', HELP)
    .action(async (shell: Shell | undefined, options: { pools?: boolean; json?: boolean }) => {
      if (options.pools === true) {
        const pools = await poolNames(folders);
        if (options.json === true) output.json({ pools });
        else for (const pool of pools) output.line(pool);
        return;
      }
      if (shell === undefined) throw new OperatingError('EINVAL', 'no shell was given', { hint: `Give one of ${SHELLS.join(', ')}.` });
      const script = completionScript(await wholeProgram(), shell);
      if (options.json === true) output.json({ shell, script });
      else output.fileText(script.trimEnd());
    });
}

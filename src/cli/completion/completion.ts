/** `ostraka completion`: prints the completion script for a shell, or the pool names that such a script asks for. */
import type { Command } from 'commander';
import { orElse, refuse } from '../../base/errors.js';
import { resolveUserFolders, type Folders } from '../../pool/config/folders.js';
import { definedPools } from '../../pool/config/pool-definition.js';
import { type Declared, command } from '../shared/command.js';
import { completionScript, SHELLS } from './scripts.js';

/** A user without pools is probably typing a command for sudo, and gets root's pools. */
async function poolNames(folders: Folders): Promise<string[]> {
  const own = await definedPools(folders);
  return own.length > 0 ? own : definedPools(resolveUserFolders(process.env, 0)).catch(orElse([]));
}

/**
 * Declares `ostraka completion`.
 * @param wholeProgram builds the command with all verbs
 */
export const completion = (wholeProgram: () => Promise<Command>): Declared =>
  command('completion', 'print the script with which a shell completes commands, options, pools and paths', {
    takes: {
      '[SHELL]': { about: 'the shell', choices: SHELLS },
      '--pools': 'print the names of the pools instead, without accessing their disks',
    },
    help: `
The Debian package installs completion for all three shells. Otherwise, add the
line for your shell to ~/.bashrc, to ~/.zshrc (after compinit) or to
~/.config/fish/config.fish.

Example:
  ostraka completion fish | source
  source <(ostraka completion bash)
  source <(ostraka completion zsh)`,
  }).action(async ({ folders, output }, { shell, pools: wantsPools }) => {
    if (wantsPools) {
      const pools = await poolNames(folders);
      output.result({ pools });
      return output.lines(pools);
    }
    if (shell === undefined) refuse('EINVAL', 'no shell was given', `Give one of ${SHELLS.join(', ')}.`);
    const script = completionScript(await wholeProgram(), shell);
    output.result({ shell, script });
    output.fileText(script.trimEnd());
  });

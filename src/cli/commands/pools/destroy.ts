/** `ostraka destroy`: shows what it will remove, asks for the pool's name, and deletes the pool. */
import { join } from 'node:path';
import {
  destroyLeftovers,
  destroyPool,
  type DestroyPlan,
  type DestroyResult,
} from '../../../admin/offline/destroy-pool.js';
import { systemClock } from '../../../base/async/clock.js';
import { orElse, refuse } from '../../../base/errors.js';
import { exists } from '../../../base/owned-files.js';
import { plural } from '../../../base/plural.js';
import { resolvePlace } from '../../../data/disk/places.js';
import { readFstabLines } from '../../../pool/config/fstab.js';
import { findDefinition } from '../../../pool/config/pool-definition.js';
import { unitNames, unitFolder } from '../../../pool/config/units.js';
import { beginAction } from '../../shared/audited.js';
import { command } from '../../shared/command.js';
import { refuseLockedPool } from '../../shared/locked-pool.js';
import type { Output } from '../../shared/output.js';
import { POOL } from '../../shared/parameters.js';
import { releaseMountpoint } from '../mounting/reserve-mountpoint.js';

/** The most files of the user's that are named. `--json` lists them all. */
const KEPT_SHOWN_MAX = 10;

/** What would still try to mount the pool. */
interface BootEntries {
  readonly units: readonly string[];
  readonly fstab_lines: readonly number[];
}

export const destroy = command('destroy', 'delete a pool and all files in it', {
  takes: {
    ...POOL,
    '--confirm <NAME>': "give the pool's name here instead of typing it",
    '--disk <DIR...>': 'clean only these disks, which no pool uses any more',
    '--ignore-locks': 'destroy the pool even if it has locked files or held snapshots',
  },
  help: `
The pool must be unmounted. The command shows what it will remove, and asks for
the pool's name. It then removes the pool's files from every disk and witness,
and its definition and state from this machine. This cannot be undone. The files
are deleted, not overwritten.

Other files stay, and so do the directories, which "ostraka init" can use again.
Units and fstab lines are named, but not changed. If the command is interrupted,
run it again.

A disk that is missing keeps its files. Clean it later with --disk, which also
cleans a disk that was removed from a pool.`,
  examples: ['photos', 'photos --confirm photos', 'photos --disk /mnt/c'],
}).action(async ({ context, folders, output, pool: name }, { confirm, disk, ignoreLocks }) => {
  if (confirm !== undefined) refuseOtherName(name, confirm);
  if (disk === undefined && !ignoreLocks) await refuseLockedPool(context, name, 'destroy');
  let startMs = 0;
  const record = beginAction(context, name, 'destroy', { disks: disk, ignoreLocks });
  const options = {
    folders,
    name,
    confirm: async (plan: DestroyPlan): Promise<void> => {
      showPlan(output, plan, disk === undefined);
      if (confirm === undefined) refuseOtherName(name, await askName(output, name));
      await record('started');
      startMs = systemClock.monotonicMs();
    },
    progress: (done: number, total: number): void => {
      const seconds = (systemClock.monotonicMs() - startMs) / 1000;
      // The first files give no usable estimate.
      const secondsLeft = seconds < 1 ? null : (seconds / done) * (total - done);
      output.progress('destroy', {
        fraction: done / total,
        secondsLeft,
        details: [`${done} of ${plural(total, 'file')}`],
      });
    },
  };
  // The pool's definition may be damaged, or gone after an interruption.
  const definition = await findDefinition(folders, name).catch(orElse(undefined));
  const mountpoint = definition?.lastMountpoint ?? undefined;
  const result =
    disk === undefined ? await destroyPool(options) : await destroyLeftovers(options, disk.map(resolvePlace));
  if (disk === undefined && mountpoint !== undefined) await releaseMountpoint(context, mountpoint);
  // Without --disk, the log is gone with the pool.
  await record('ok');
  const boot = disk === undefined ? await bootEntries(name) : { units: [], fstab_lines: [] };

  output.result({ ...result, ...boot });
  output.line(
    disk === undefined
      ? `Pool "${name}" was destroyed.`
      : `Cleaned ${plural(result.disks.length, 'disk')} of pool "${name}".`,
  );
  showRemains(output, result, boot);
});

/** The plan goes to standard error with the question, so that it is seen even if the output is redirected. */
function showPlan(output: Output, { pool, resumed, disks, skipped }: DestroyPlan, entire: boolean): void {
  if (resumed) output.note('An earlier "ostraka destroy" was interrupted.');
  output.note(
    entire
      ? `This permanently deletes pool "${pool}" and all files in it:`
      : `This permanently deletes files of pool "${pool}":`,
  );
  for (const { number, path, role, files } of disks) {
    output.note(`  ${role === 'data' ? 'disk' : 'witness'} ${number}: ${plural(files, 'file')} in ${path}`);
  }
  if (entire) output.note('  its definition, journal, working replica, logs and run files');
  if (skipped.length > 0) output.note('Not touched:');
  for (const { number, path, reason } of skipped) output.note(`  disk ${number} (${path}): ${reason}`);
}

function refuseOtherName(name: string, given: string): void {
  if (given !== name) {
    refuse('EINVAL', `"${given}" is not the pool's name, so nothing was removed`, `Its name is "${name}".`);
  }
}

/** @throws OperatingError EINVAL without a terminal; ECANCELED at the end of the input */
async function askName(output: Output, name: string): Promise<string> {
  if (!output.interactive) {
    refuse(
      'EINVAL',
      "there is no terminal to ask for the pool's name, so nothing was removed",
      `To confirm, add: --confirm ${name}`,
    );
  }
  const typed = await output.ask("Type the pool's name to confirm: ");
  return typed ?? refuse('ECANCELED', 'no name was typed, so nothing was removed');
}

async function bootEntries(name: string): Promise<BootEntries> {
  const units: string[] = [];
  for (const path of Object.values(unitNames(name)).map((unit) => join(unitFolder(undefined), unit))) {
    if (await exists(path)) units.push(path);
  }
  const lines = await readFstabLines(name);
  return { units, fstab_lines: lines.map(({ number }) => number) };
}

function showRemains(
  output: Output,
  { pool, name_on_disks: onDisks, skipped, kept }: DestroyResult,
  boot: BootEntries,
): void {
  if (kept.length > 0) output.line('These are not Ostraka\'s, and were kept. "ostraka init" needs empty directories.');
  for (const path of kept.slice(0, KEPT_SHOWN_MAX)) output.line(`  ${path}`);
  if (kept.length > KEPT_SHOWN_MAX) output.line(`  and ${kept.length - KEPT_SHOWN_MAX} more`);
  const missing = skipped.filter((disk) => disk.missing);
  for (const { number, path } of missing) output.warning(`disk ${number} (${path}) may still hold files of the pool.`);
  if (missing.length > 0) output.note(`When such a disk is back, clean it with: ostraka destroy ${onDisks} --disk DIR`);
  if (boot.units.length > 0) {
    output.warning(`the pool's units are still installed. Run: ostraka systemd uninstall ${pool}`);
  }
  for (const line of boot.fstab_lines) output.warning(`line ${line} of /etc/fstab still mounts the pool. Remove it.`);
}

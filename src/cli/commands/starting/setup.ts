/**
 * `ostraka setup`: asks a few questions, shows the plan as ordinary commands, and runs each of them as a process of its
 * own.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { asOperatingError, refuse } from '../../../base/errors.js';
import { shellWordForMessage } from '../../../base/printable.js';
import type { PoolDefinition } from '../../../pool/config/pool-definition.js';
import { foldersOfPool } from '../../../pool/config/state-on-disks.js';
import { readReceivers } from '../../../admin/monitoring/alerts/receivers.js';
import { activePeriods } from '../../../pool/jobs/snapshot-schedule.js';
import { command, type CommandSession } from '../../shared/command.js';
import type { Output } from '../../shared/output.js';
import { askDaemon, withPool, type PoolWork } from '../../shared/with-pool.js';
import { printDoctor } from '../monitoring/doctor.js';
import { ownCommand } from '../mounting/system.js';
import { planSetup, type Command, type SetupStep } from './setup-plan.js';
import { collectSetupAnswers, SETUP_OPTIONS, type Present } from './setup-questions.js';
import { ignoreAsUnknown } from '../../../base/expected-errors.js';

const lineOf = ({ words }: Command): string => words.map(shellWordForMessage).join(' ');

async function inspect(session: CommandSession, { name }: PoolDefinition): Promise<Present> {
  const context = { ...session, folders: await foldersOfPool(session.folders, name) };
  const receivers = await readReceivers(context.folders, name);
  const work: PoolWork<Present> = async (client) => {
    const { schedule } = await client.request({ verb: 'snapshot-schedule' });
    const { settings } = await client.request({ verb: 'settings', settings: {} });
    const { is_preset: isPreset } = await client.request({ verb: 'scrub-schedule' });
    const { backups } = await client.request({ verb: 'backup-list' });
    return {
      snapshots: activePeriods(schedule).length > 0,
      scrub: settings?.scrubIntervalMs !== undefined && isPreset !== true,
      alerts: receivers.length > 0,
      backups,
    };
  };
  return withPool(context, name, 'setup', work, { quiet: true, showsProgress: false });
}

/** The command has the terminal, so it can ask for a password. With `--json`, its output goes to standard error. */
async function succeeds(output: Output, { words, input }: Command): Promise<boolean> {
  const commandLine = words[0] === 'ostraka' ? [...ownCommand(), ...words.slice(1)] : words;
  const [path = '', ...args] = commandLine;
  const child = spawn(path, args, {
    stdio: [input === undefined ? 'inherit' : 'pipe', output.wantsJson ? 2 : 'inherit', 'inherit'],
  });
  child.stdin?.on('error', () => undefined).end(input);
  const ending = await once(child, 'exit').catch((thrown: unknown) => output.error(asOperatingError(thrown, { path })));
  if (child.signalCode !== null) output.warning(`the command was ended by ${child.signalCode}.`);
  return ending?.[0] === 0;
}

/** Resolves with the titles of the steps that failed or were not reached. */
async function carryOut(output: Output, steps: readonly SetupStep[]): Promise<string[]> {
  const undone: string[] = [];
  for (const [at, { title, commands, isEssential }] of steps.entries()) {
    for (const each of commands) {
      output.remark('');
      output.remark(output.colours.cyan(`$ ${lineOf(each)}`));
      if (await succeeds(output, each)) continue;
      if (isEssential) return [...undone, ...steps.slice(at).map((step) => step.title)];
      undone.push(title);
      break;
    }
  }
  return undone;
}

export const setup = command('setup', 'set up a pool with its mount, scrubs, snapshots, alerts and a backup', {
  takes: SETUP_OPTIONS,
  help: `
On a terminal, the command asks for what the options leave open. It then shows
its plan as ordinary commands, and runs them once you agree. It formats nothing:
mount the disks first.

If the address after --backup holds the files of another pool, such as one that
was lost, the command offers to restore them before the first backup.

For a pool that exists, it adds what is missing. Run it again after a failure.`,
  examples: ['', 'nas --disk /mnt/{a,b,c} --mail root --backup /mnt/usb/nas --yes'],
}).action(async (session, given) => {
  const { output } = session;
  let backups: Present['backups'] = [];
  const answers = await collectSetupAnswers(session, given, async (pool) => {
    const present = await inspect(session, pool);
    backups = present.backups;
    return present;
  });
  const pool = answers.name;
  const steps = await planSetup(session, answers, backups);
  const plan = steps.map(({ title, commands }) => ({ title, commands: commands.map(lineOf) }));
  output.remark('');
  for (const { title, commands } of plan) {
    for (const line of [`# ${title}`, ...commands, '']) output.remark(line);
  }
  if (given.dryRun) return output.result({ pool, dry_run: true, plan });
  if (steps.length > 0 && given.yes === undefined) {
    if (!output.interactive) {
      refuse('EINVAL', 'there is no terminal on which to confirm the plan, so nothing was changed', 'Add --yes.');
    }
    const answer = await output.ask('Run these commands? (yes/no) ');
    if (!/^y(es)?$/i.test(answer ?? '')) refuse('ECANCELED', 'nothing was changed');
  }

  const undone = await carryOut(output, steps);
  const doctor = await askDaemon(session, pool, { verb: 'doctor' }).catch(ignoreAsUnknown);
  if (doctor !== undefined) {
    output.lines(['', `What could still lose your files ("ostraka doctor ${pool}" asks again):`, '']);
    printDoctor(output, pool, doctor, true);
  }
  output.result({ pool, dry_run: false, plan, undone, doctor: doctor ?? null });
  if (undone.length > 0) {
    refuse(
      'ECANCELED',
      `these steps are not done: ${undone.join('; ')}`,
      'Correct the cause, and run "ostraka setup" again with the same answers.',
    );
  }
});

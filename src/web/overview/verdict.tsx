/**
 * The pool's health in one sentence, and what to do about it. The daemon judges the health; this file only words it.
 */
import { backupFillingText } from '../../admin/monitoring/api/filling-text.js';
import { smartFindings } from '../../admin/monitoring/api/smart-text.js';
import type { HealthProblem, StatusReport } from '../../admin/monitoring/api/status-report.js';
import { awaitsRestore, damageRemedy, isAtRisk, vanishedText } from '../../copies/backup/common/damage-text.js';
import { Button } from '../ui/button.js';
import { plural } from '../ui/format.js';
import { Icon } from '../ui/icons.js';
import { toneIcon } from '../ui/indicators.js';
import { MessageText } from '../ui/message.js';
import { HEALTH } from '../ui/pool-status.js';
import { href } from '../ui/router.js';
import { hasUnreadableFiles } from './lost-files.js';

interface Advice {
  readonly headline: string;
  readonly remedy: string;
  /** Whether the remedy is on the page of the disks. */
  readonly onDisksPage: boolean;
  /** The pool is healthy, and something else needs attention. */
  readonly isWarning?: boolean;
}

const DISK_PROBLEM = /^disk|^too-few-disks$|^pool-full$|^blobs-|^scrub-damage$/;

/** The headline and the remedy already say how many disks are missing, and what to do. */
const repeatsAdvice = ({ code, health }: HealthProblem): boolean => code === 'disks-missing' && health === 'degraded';

function offlineAdvice({ disks }: StatusReport): Advice {
  const offline = disks.filter(({ state }) => state === 'offline');
  const [first] = offline;
  const one = offline.length === 1 && first !== undefined;
  const them = one ? 'it' : 'them';
  const planned = offline.every((disk) => disk.taken_offline === true);
  const remedy = planned
    ? `Bring ${them} online when your work on ${them} is done.`
    : `Reconnect ${them}, or replace ${them} with ${one ? 'a new disk' : 'new disks'}.`;
  return {
    headline: `${one ? `Disk ${first.number} is` : `${offline.length} disks are`} offline, and the pool is degraded.`,
    remedy,
    onDisksPage: true,
  };
}

function adviceFor(status: StatusReport, worst: HealthProblem): Advice {
  const has = (code: HealthProblem['code']) => status.problems.some((problem) => problem.code === code);
  const onDisksPage = status.problems.some(({ code }) => DISK_PROBLEM.test(code));
  if (status.health === 'failing') {
    const unreadable = hasUnreadableFiles(status);
    const cause = unreadable ? 'They are named below. Put them back from a backup, or delete them.' : worst.message;
    const remedy = has('disk-offline') ? 'Reconnect the offline disks now, and do not erase any of them.' : cause;
    return {
      headline: `The pool is failing: ${unreadable ? 'some files cannot be read' : 'it cannot store some changes'}.`,
      remedy,
      onDisksPage,
    };
  }
  if (status.health === 'endangered') {
    const remedy = has('disk-offline') ? offlineAdvice(status).remedy : worst.message;
    return { headline: 'Some data is endangered, because it has lost redundancy.', remedy, onDisksPage };
  }
  if (has('disk-offline')) return offlineAdvice(status);
  if (has('disk-failed')) {
    return {
      headline: 'The pool is degraded until a failed disk is rebuilt.',
      remedy: 'Keep the other disks connected until heal has finished.',
      onDisksPage,
    };
  }
  return { headline: 'The pool is degraded and needs attention.', remedy: worst.message, onDisksPage };
}

function openPointsClause(open: number | undefined): string {
  if (open === undefined) return '';
  if (open === 0) return ', and there is nothing to do';
  return `, but ${plural(open, 'open point')} below could still lose files`;
}

/** @param open the number of the doctor's open points, if it is known */
function adviceOf(status: StatusReport, open: number | undefined): Advice {
  const [worst] = status.problems;
  if (worst !== undefined) return adviceFor(status, worst);
  const doubtful = status.disks.find(({ hardware }) => hardware?.smart === 'failing');
  if (doubtful !== undefined) {
    return {
      headline: 'The pool is healthy, but a disk is about to fail.',
      remedy: `Replace disk ${doubtful.number}, which has failed its SMART test.`,
      onDisksPage: true,
      isWarning: true,
    };
  }
  const worn = status.disks.find(({ hardware }) => smartFindings(hardware).length > 0);
  if (worn !== undefined) {
    return {
      headline: 'The pool is healthy, but a disk needs attention.',
      remedy: `Check disk ${worn.number}, which reports ${smartFindings(worn.hardware).join(', ')}.`,
      onDisksPage: true,
      isWarning: true,
    };
  }
  const changed = status.backups?.find((backup) => backup.mass_change !== undefined);
  if (changed !== undefined) {
    return {
      headline: `The pool is healthy, but most files of backup "${changed.name}" have vanished or changed.`,
      remedy: 'Restore what you miss, run the backup, and then confirm the change on the Backups page.',
      onDisksPage: false,
      isWarning: true,
    };
  }
  const harmed = status.backups?.find((backup) => !!backup.damage || !!backup.vanished_points || isAtRisk(backup));
  if (harmed !== undefined) {
    return {
      headline: `The pool is healthy, but backup "${harmed.name}" is ${!harmed.damage ? 'at risk' : 'damaged'}.`,
      remedy: vanishedText(harmed, status.pool) ?? damageRemedy(harmed, status.pool),
      onDisksPage: false,
      isWarning: true,
    };
  }
  const waiting = status.backups?.find(awaitsRestore);
  if (waiting !== undefined) {
    return {
      headline: `The pool is healthy and empty, and backup "${waiting.name}" has the files of another pool.`,
      remedy: 'If this pool replaces that one, run "ostraka backup restore".',
      onDisksPage: false,
      isWarning: true,
    };
  }
  const lagging =
    status.backups?.find(({ overdue }) => overdue) ??
    status.backups?.find(({ last_failure: failure }) => failure !== null);
  if (lagging !== undefined) {
    return {
      headline: `The pool is healthy, but backup "${lagging.name}" ${lagging.overdue ? 'is overdue' : 'has failed'}.`,
      remedy: `Remove the cause, and run "ostraka backup run ${status.pool} ${lagging.name}".`,
      onDisksPage: false,
      isWarning: true,
    };
  }
  if (status.filling !== undefined) {
    return {
      headline: 'The pool is healthy, but it will soon be full.',
      remedy: 'Make room in one of the ways below.',
      onDisksPage: false,
      isWarning: true,
    };
  }
  const filling = status.backups?.find((backup) => backup.filling !== undefined);
  if (filling?.filling !== undefined) {
    return {
      headline: `The pool is healthy, but the destination of backup "${filling.name}" will soon be full.`,
      remedy: backupFillingText(status.pool, filling.name, filling.filling),
      onDisksPage: false,
      isWarning: true,
    };
  }
  if (status.replicas?.some(({ failure }) => failure !== null) === true) {
    return {
      headline: 'The pool is healthy, but a mirror cannot be brought up to date.',
      remedy: 'The list of mirrors below gives the cause.',
      onDisksPage: false,
      isWarning: true,
    };
  }
  if (status.disks_may_fail === 0 && status.survival?.known === true) {
    return {
      headline: 'The pool is healthy, but the loss of one disk may lose data.',
      remedy: `Give each disk a device of its own, and each class parity. "ostraka class list ${status.pool}" shows what each survives.`,
      onDisksPage: true,
      isWarning: true,
    };
  }
  const present = status.disks.filter((disk) => disk.present).length;
  const disks =
    present === status.disks.length && present > 1
      ? `All ${present} disks are`
      : plural(present, 'disk is', 'disks are');
  const rest = openPointsClause(open);
  return { headline: 'The pool is healthy.', remedy: `${disks} working${rest}.`, onDisksPage: false };
}

function List({ messages }: { readonly messages: readonly string[] }) {
  return (
    <ul>
      {messages.map((text) => (
        <li key={text}>
          <MessageText text={text} />
        </li>
      ))}
    </ul>
  );
}

export function Verdict({ status, open }: { readonly status: StatusReport; readonly open: number | undefined }) {
  const { headline, remedy, onDisksPage, isWarning = false } = adviceOf(status, open);
  const tone = status.health === 'good' && isWarning ? 'warning' : HEALTH[status.health].tone;
  const problems = status.problems.map(({ message }) => message);
  const details = status.problems
    .filter((problem) => problem.message !== remedy && !repeatsAdvice(problem))
    .map(({ message }) => message);
  const notes = [...new Set([...status.warnings, ...status.messages])].filter((message) => !problems.includes(message));
  return (
    <section class={`verdict tone-${tone}`} aria-label="Health">
      <Icon name={toneIcon(tone)} size={28} />
      <div class="grow">
        <h2>{headline}</h2>
        <p>
          <MessageText text={remedy} />
        </p>
        {details.length > 0 && <List messages={details} />}
        {notes.length > 0 && (
          <details class="notes">
            <summary>{plural(notes.length, 'note')} on this pool</summary>
            <List messages={notes} />
          </details>
        )}
      </div>
      {onDisksPage && (
        <Button variant="primary" href={href(['disks'])}>
          Go to the disks
        </Button>
      )}
    </section>
  );
}

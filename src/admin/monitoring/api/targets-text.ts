/** Words targets and rules. The command, the console and the alerts share this file, so it needs nothing of Node. */
import { plural } from '../../../base/plural.js';
import type { NotificationRule, ReplicationRule } from '../../../engine/namespace/api/outbox.js';
import type { TargetReport } from '../../../copies/targets/target-report.js';
import { formatTimeSpan } from './copies-text.js';

/** A target whose oldest change has waited this long is reported, even if it answers. */
const LAG_SECONDS_MAX = 900;

const ended = (text: string): string => text.replace(/\.?$/, '.');

/** Describes the backlog of a target, as in "12 changes wait, the oldest for 3 min". */
export function backlogText({ backlog, lag_seconds: lag, scanning }: TargetReport): string {
  const waiting = `${plural(backlog, 'change waits', 'changes wait')}, the oldest for ${formatTimeSpan(lag)}`;
  if (backlog > 0) return waiting;
  return scanning ? 'the bucket is being scanned' : 'nothing waits';
}

/** Returns the sentence about a target that fails or is far behind, and otherwise undefined. */
export function behindText(target: TargetReport): string | undefined {
  const { name, failure, lag_seconds: lag } = target;
  if (failure !== null) return `Target "${name}" fails, and ${backlogText(target)}: ${ended(failure.message)}`;
  return lag >= LAG_SECONDS_MAX ? `Target "${name}" is behind: ${backlogText(target)}.` : undefined;
}

/** Returns the sentence about the versions that could not be replicated to a target, if there are any. */
export function refusedText({ name, failed, last_refusal: reason }: TargetReport): string | undefined {
  if (failed === 0) return undefined;
  const last = reason === null ? '' : ` The last was ${ended(reason)}`;
  return `Target "${name}" lacks ${plural(failed, 'version')} that could not be replicated.${last} Retry with: ostraka target resync`;
}

/** Returns the sentence about what a target's copies lack, if they lack anything. */
export function lacksText({ name, lacks = [] }: TargetReport): string | undefined {
  if (lacks.length === 0) return undefined;
  const clauses = lacks.map((lack) =>
    lack === 'deletions'
      ? 'shows no versioning, so it keeps keys that were deleted'
      : `has copies without their ${lack}`,
  );
  return `Target "${name}" ${clauses.join(', and ')}. Once its bucket and its key allow more, run: ostraka target resync`;
}

/** Describes the changes that a target has missed because its backlog was full or damaged. */
export function droppedText({ name, kind, dropped }: TargetReport): string {
  const cause = `The backlog of target "${name}" was full for ${plural(dropped, 'change')}, or their rows in the index were damaged.`;
  if (kind === 's3') return `${cause} A scan of the bucket will copy them`;
  return `${cause} Their events are lost, so its readers must list the bucket. Then run: ostraka target clear --oldest 0`;
}

/**
 * Returns the notes on targets for the status. A target that is only behind does not affect the pool's health, because
 * nothing is lost.
 */
export function targetNotes(targets: readonly TargetReport[] = []): string[] {
  return targets
    .flatMap((target) => [behindText(target), refusedText(target), lacksText(target)])
    .filter((text) => text !== undefined);
}

/** Describes the objects that a rule selects, as in "raw/*.jpg" or "raw/* colour=red". */
export function ruleKeysText(rule: NotificationRule | ReplicationRule): string {
  return `${rule.prefix}*${'suffix' in rule ? rule.suffix : rule.tags.map(({ key, value }) => ` ${key}=${value}`).join('')}`;
}

export function ruleDetailText(rule: NotificationRule | ReplicationRule): string {
  if ('events' in rule) return rule.events.join(', ');
  if (!rule.enabled) return 'disabled';
  return [
    'new versions',
    ...(rule.existing ? ['existing versions'] : []),
    ...(rule.delete_markers ? ['delete markers'] : []),
  ].join(', ');
}

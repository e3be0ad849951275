/**
 * The contents of the files in a mount's `/.ostraka` directory: parts of the status, as text for people and simple
 * scripts.
 */
import { printable, printableJson } from '../../../base/printable.js';
import type { ControlFile } from '../../../frontend/fuse/session/control-directory.js';
import { settingKeys, settingsByName, type EffectiveSettings } from '../../../pool/config/settings.js';
import type { StatusReport } from '../api/status-report.js';

export interface ControlFilesOptions {
  readonly status: () => Promise<StatusReport>;
  /** Returns the settings in force. */
  readonly settings: () => EffectiveSettings;
}

export function controlFiles({ status, settings }: ControlFilesOptions): ControlFile[] {
  return [
    { name: 'config', content: async () => configText(await status(), settings()) },
    { name: 'health', content: async () => healthText(await status()) },
    { name: 'stats', content: async () => statsText(await status()) },
  ];
}

/** The pool's code, settings and disks, as JSON. */
function configText(
  { pool, pool_id, code, mountpoint, disks, daemon_pid }: StatusReport,
  settings: EffectiveSettings,
): string {
  const config = {
    pool,
    pool_id,
    code,
    mountpoint,
    daemon_pid,
    settings: settingsByName(settingKeys, settings),
    disks: disks.map(({ number, id, path, role, zone, voter }) => ({ number, id, path, role, zone, voter })),
  };
  return `${printableJson(JSON.stringify(config, undefined, 2))}\n`;
}

/** The first line is the health. Each further line is one problem. */
function healthText({ health, state, messages, disks, voters, troubles }: StatusReport): string {
  const lines = [
    health,
    ...(state === 'mounted' ? [] : [`state: ${state}`]),
    ...messages,
    ...disks
      .filter((disk) => disk.state !== 'online')
      .map((disk) => `disk ${disk.path}: ${disk.state}${because(disk.reason)}`),
    ...voters
      .filter((voter) => voter.state !== 'online')
      .map((voter) => `voter ${voter.path}: ${voter.state}${because(voter.reason)}`),
    ...troubles.map(({ service, message }) => `${service}: ${message}`),
  ];
  return lines.map((line) => `${printable(line.replaceAll('\n', ' '))}\n`).join('');
}

function because(reason: string | null): string {
  return reason === null ? '' : `, ${reason}`;
}

/** Each line is a name and a number. */
function statsText(report: StatusReport): string {
  const { log, front_end: frontEnd, disks } = report;
  const counters: [string, number][] = [
    ['usable_bytes', report.usable_bytes],
    ['used_bytes', report.used_bytes],
    ['free_bytes', report.free_bytes],
    ['objects', report.objects],
    ['endangered_blobs', report.endangered_blobs],
    ['disks', disks.length],
    ['disks_online', disks.filter(({ state }) => state === 'online').length],
    ['disk_errors', disks.reduce((sum, { errors }) => sum + errors, 0)],
  ];
  counters.push(['snapshots', report.snapshots?.count ?? 0], ['snapshot_bytes', report.snapshots?.bytes ?? 0]);
  counters.push(['dedup_saved_bytes', report.dedup?.saved_bytes ?? 0]);
  if (log !== null) {
    counters.push(
      ['log_epoch', log.epoch],
      ['log_position', log.position],
      ['log_durable_position', log.durable_position],
    );
  }
  if (frontEnd !== null) {
    counters.push(
      ['requests', frontEnd.requests],
      ['requests_under_way', frontEnd.under_way],
      ['requests_failed', frontEnd.failures],
    );
    counters.push(['open_files', frontEnd.open_files], ['loop_delay_p99_us', frontEnd.loop_delay.p99_us]);
    counters.push(['loop_stalls', frontEnd.loop_stalls?.count ?? 0]);
    for (const { operation, count, failures, p50_us: p50, p99_us: p99 } of frontEnd.operations) {
      const name = operation.toLowerCase();
      counters.push(
        [`${name}_count`, count],
        [`${name}_failures`, failures],
        [`${name}_p50_us`, p50],
        [`${name}_p99_us`, p99],
      );
    }
  }
  return counters.map(([name, value]) => `${name} ${value}\n`).join('');
}

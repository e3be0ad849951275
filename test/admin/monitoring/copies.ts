/** Reports of backups and mirrors in each state, for the tests of what shows them. */
import type { BackupReport, MirrorReport } from '../../../src/copies/backup/common/backup-report.js';

/** @param now seconds since 1970 */
export function sampleCopies(
  now: number,
): Record<'good' | 'late' | 'running' | 'damaged', BackupReport> & Record<'whole' | 'stuck', MirrorReport> {
  const copied = (ago: number): BackupReport['last_good'] => ({
    at: now - ago,
    finished_at: now - ago + 5,
    sent_bytes: 4096,
    is_full: false,
  });
  const good: BackupReport = {
    name: 'nas',
    target: 'ssh://nas.example/tank/photos',
    path: '/',
    every_seconds: 3600,
    keep: null,
    limit_bytes_per_second: null,
    created_at: now - 100_000,
    last_good: copied(600),
    last_failure: null,
    overdue: false,
    running: null,
  };
  const failure = { at: now - 120, code: 'EIO', message: 'cannot read "secret.txt"' };
  const progress = {
    step: 'sending',
    done_bytes: 2 ** 30,
    total_bytes: 2 ** 32,
    fraction: 0.25,
    seconds_left: 180,
  } as const;
  const whole: MirrorReport = {
    path: '/copies/office',
    source: null,
    state_at: now - 300,
    received_at: now - 290,
    transfer: null,
    failure: null,
  };
  return {
    good,
    late: {
      ...good,
      name: 'cloud',
      target: 's3://vault/photos',
      last_good: copied(10_800),
      last_failure: failure,
      overdue: true,
    },
    running: { ...good, name: 'usb', every_seconds: null, last_good: null, running: progress },
    damaged: {
      ...good,
      name: 'old',
      verified_at: now - 1000,
      damage: { at: now, newest: true, files: 2, points: ['4'], unrepaired_objects: 0 },
      risks: [{ certain: true, message: 'A rule expires it.' }],
    },
    whole,
    stuck: { ...whole, path: '/copies/lab', state_at: now - 7200, transfer: 'applying', failure: 'the pool is full' },
  };
}

/** `ostraka backup sheet`: prints what restores a backup on a new machine. */
import { meaningNotHere } from '../../../admin/api/fan-out.js';
import type { BackupRecoveryInfo } from '../../../admin/backups/recovery.js';
import { type Sheet, sheetLines, buildRecoverySheet } from '../../../admin/backups/sheet.js';
import { remoteCommand, type CommandSession } from '../../shared/command.js';
import { forPartitions, type Show } from '../../shared/each-partition.js';

export function printSheet({ output, pool }: CommandSession, name: string, recovery: BackupRecoveryInfo): Sheet {
  const made = buildRecoverySheet(pool, recovery);
  output.lines(sheetLines(pool, name, made));
  return made;
}

export const sheet = remoteCommand('sheet', 'print the recovery sheet of a backup', {
  clusterName: 'whole',
  takes: { '<POOL>': 'the pool', '<BACKUP>': 'the backup' },
  help: `
The sheet has the address, the fingerprint of the key, and the commands that
restore the backup on a new machine.`,
  examples: ['photos cloud'],
}).action(async (session, { backup: name }) => {
  const request = { verb: 'backup-sheet', name } as const;
  const printed: BackupRecoveryInfo[] = [];
  const show: Show = async (own, client) => {
    const recovery = await client.request(request).catch(meaningNotHere);
    // One sheet serves all partitions that have the same address and key.
    const isSame = ({ address, key_fingerprint: key }: BackupRecoveryInfo): boolean =>
      address === recovery.address && key === recovery.key_fingerprint;
    const made = printed.some(isSame) ? buildRecoverySheet(session.pool, recovery) : printSheet(own, name, recovery);
    printed.push(recovery);
    own.output.result({ pool: own.pool, name, recovery_sheet: made });
  };
  await forPartitions(session, request, show, { quiet: true });
  if (session.whole !== undefined && printed.length < session.whole.partitions) {
    session.output.warning(`this covers only ${printed.length} of the ${session.whole.partitions} partitions.`);
  }
});

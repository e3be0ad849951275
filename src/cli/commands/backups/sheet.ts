/** `ostraka backup sheet`: prints what restores a backup on a new machine. */
import type { Recovery } from '../../../admin/backups/recovery.js';
import { type Sheet, sheetLines, sheetOf } from '../../../admin/backups/sheet.js';
import { remoteCommand, type Session } from '../../shared/command.js';

export function printSheet({ output, pool }: Session, name: string, recovery: Recovery): Sheet {
  const made = sheetOf(pool, recovery);
  output.lines(sheetLines(pool, name, made));
  return made;
}

export const sheet = remoteCommand('sheet', 'print the recovery sheet of a backup', {
  span: 'first',
  takes: { '<POOL>': 'the pool', '<BACKUP>': 'the backup' },
  help: `
The sheet has the address, the fingerprint of the key, and the commands that
restore the backup on a new machine.`,
  examples: ['photos cloud'],
}).action(async (session, { backup: name }) => {
  const recovery = await session.send({ verb: 'backup-sheet', name });
  const printed = printSheet(session, name, recovery);
  session.output.result({ pool: session.pool, name, recovery_sheet: printed });
});

/** `ostraka backup set`: changes single options of a backup. */
import { copiedText, excludedText, runsText } from '../../../admin/monitoring/api/copies-text.js';
import { normaliseDestination } from '../../../copies/backup/destinations/open-destination.js';
import { parseCounts } from '../../../copies/backup/common/retention.js';
import { remoteCommand } from '../../shared/command.js';
import { onlyOne, repeated } from '../../shared/parameters.js';
import { needsChange } from '../../shared/single-changes.js';
import { printDryRun } from './dry-run.js';
import { exclusionFields, printMatches } from './exclusions.js';
import { BACKUP_OPTIONS } from './options.js';
import { existingPaths, NEW_CREDENTIALS, newCredentials, parseRateLimit, refuseMountpoint } from './places.js';

export const set = remoteCommand('set', 'change some options of a backup, and keep the others', {
  clusterName: 'whole',
  takes: {
    '<POOL>': 'the pool',
    '<BACKUP>': 'the backup',
    ...BACKUP_OPTIONS,
    '--no-expire-others': 'undo --expire-others',
    '--keep <COUNTS>': {
      ...repeated('the points to keep, such as last=3,daily=30, or all'),
      parse: (texts: string[]) => parseCounts(texts) ?? null,
    },
    '--limit <RATE>': {
      about: 'transfer at most this many bytes a second, such as 5M; 0 means no limit',
      parse: (text: string, option: string) => parseRateLimit(text, option) ?? null,
    },
    '--to <ADDRESS>': { ...onlyOne('the address to which the destination has moved'), parse: normaliseDestination },
    ...NEW_CREDENTIALS,
  },
  help: `
The command needs no key. Only --to and --new-credentials need the destination.
If the retention is lowered, it says how many points in time will expire. A run
that is in progress ends, and the next one continues it.

A period that --keep does not name keeps its count, and 0 ends one. A backup
that has kept all points has no counts yet, so name every period that you need.
The values of --path replace the earlier ones, and the next run then reads all
files. Those of --exclude are added to the earlier ones.`,
  examples: ['photos usb --every 6h', 'photos usb --keep daily=30,yearly=5', 'photos usb --path taxes --path 2031'],
}).action(async (named, given) => {
  const { session, paths } = await existingPaths(named, given.path);
  const { output, pool } = session;
  const { backup: name, to: address, path, every, keep, limit, parity, verifyEvery, accounts, expireOthers } = given;
  const credentials = given.newCredentials && newCredentials();
  const timing = { every, at: given.at, away: given.away, changeGuard: given.changeGuard };
  const exclusions = await exclusionFields(session, given);
  const change = {
    ...exclusions,
    address,
    credentials,
    ...timing,
    keep,
    limit,
    parity,
    verifyEvery,
    accounts,
    expireOthers,
  };
  needsChange(session, { ...change, path }, '--every');
  if (address !== undefined) await refuseMountpoint(session, address);

  const request = { verb: 'backup-set', name, ...change, paths, dryRun: given.dryRun } as const;
  const report = await session.open((client) => client.request(request));
  output.fields({
    backup: name,
    copies: copiedText(report),
    excludes: excludedText(report) ?? 'nothing',
    to: report.cluster_target ?? report.target,
    runs: runsText(report),
    keeps: report.keep ?? 'all',
    accounts: report.accounts === true ? 'yes' : 'no',
  });
  printMatches(output, report.matches);
  if (given.dryRun) return printDryRun(session, report);
  output.warnings(report.warnings);
  if ((address ?? path ?? accounts) !== undefined) {
    output.line(`Print its recovery sheet again: ostraka backup sheet ${pool} ${name}`);
  }
  output.result({ pool, ...report });
});

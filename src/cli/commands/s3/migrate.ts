/** `ostraka migrate`: starts, follows and reports the copying of buckets from another S3 server. */
import { ignoreAsUnknown } from '../../../base/expected-errors.js';
import { allPages } from '../../../admin/paging.js';
import type { DaemonClient, ControlRequest } from '../../../admin/operations.js';
import { systemClock } from '../../../base/async/clock.js';
import { readAuthorities } from '../../../base/crypto/authorities.js';
import { asOperatingError, OperatingError, refuse } from '../../../base/errors.js';
import { plural } from '../../../base/plural.js';
import { formatBytes } from '../../../base/values/size.js';
import { JobCounters } from '../../../engine/durability/jobs/progress.js';
import { loadSourceKeys, PROFILE_NAME, type SourceAccess } from '../../../copies/migration/access.js';
import { migrationFraction, isMigrationRunning } from '../../../copies/migration/progress.js';
import { normaliseSource, type Migration, type MigrationProblem } from '../../../copies/migration/reports.js';
import { remoteCommand, type CommandSession } from '../../shared/command.js';
import { exitCodes } from '../../shared/exit-codes.js';
import type { Output } from '../../shared/output.js';
import { names } from '../../shared/parameters.js';
import { present } from '../../shared/values.js';

/** The pause between two polls grows from the minimum to the maximum. */
const POLL_MS_MIN = 20;
const POLL_MS_MAX = 250;
const AGAIN = 'Run the command again to continue.';
const HIDDEN_KEYS =
  'MinIO does not list a key such as a/b while it has an object a. ' +
  'Before you switch, look for such keys as "Moving in from MinIO" in the manual shows.';

type Start = Omit<ControlRequest<'migrate-start'>, 'bucket'>;

/** A bucket that has no run. */
interface Refused {
  readonly bucket: string;
  readonly reason: string;
}

const sum = (runs: readonly Migration[], field: (run: Migration) => number | null): number =>
  runs.reduce((total, run) => total + (field(run) ?? 0), 0);

async function lastRuns(client: DaemonClient, buckets: readonly string[] | undefined): Promise<Migration[]> {
  const runs = await allPages(client, 'migrate-list');
  if (buckets === undefined) return runs;
  const wanted = new Set(buckets);
  return runs.filter(({ bucket }) => wanted.has(bucket));
}

async function watched(
  client: DaemonClient,
  output: Output,
  buckets: readonly string[] | undefined,
): Promise<Migration[]> {
  const rate = new JobCounters(systemClock);
  /** The first look at which the total was known. */
  let first: { readonly fraction: number; readonly atMs: number } | undefined;
  let pauseMs = POLL_MS_MIN;
  for (;;) {
    const runs = await lastRuns(client, buckets).catch((thrown: unknown) => {
      const { code, message } = asOperatingError(thrown);
      throw new OperatingError(code, message, { hint: AGAIN });
    });
    const active = runs.filter((run) => isMigrationRunning(run) && run.state !== 'waiting');
    if (!runs.some(isMigrationRunning)) return runs;
    const bytes = sum(runs, (run) => run.done_bytes);
    if (rate.doneBytes === 0) rate.restart(bytes, 0);
    else if (bytes > rate.doneBytes) rate.advance(bytes - rate.doneBytes);
    const whole = migrationFraction(runs);
    if (whole !== null) first ??= { fraction: whole, atMs: systemClock.monotonicMs() };
    const gained = (whole ?? 0) - (first?.fraction ?? 0);
    const seconds = (systemClock.monotonicMs() - (first?.atMs ?? 0)) / 1000;
    const versions = sum(runs, (run) => run.done_versions);
    const isVerifying = active.length > 0 && active.every(({ state }) => state === 'verifying');
    const finished = runs.filter((run) => !isMigrationRunning(run));
    output.progress(isVerifying ? 'verifying' : 'migrating', {
      fraction: whole ?? migrationFraction(active) ?? undefined,
      secondsLeft: whole !== null && gained > 0 && seconds > 2 ? Math.round(((1 - whole) / gained) * seconds) : null,
      details: present(
        runs.length > 1 && `${finished.length} of ${runs.length} buckets done`,
        plural(versions, 'version'),
        formatBytes(bytes),
        rate.ratePerSecond > 0 && `${formatBytes(Math.round(rate.ratePerSecond))}/s`,
      ),
      message: active.map(({ bucket }) => bucket).join(', '),
    });

    pauseMs = Math.min(POLL_MS_MAX, 1.05 * pauseMs);
    await systemClock.sleep(pauseMs);
  }
}

async function problemsOf(
  client: DaemonClient,
  { id, failures, left_out: leftOut }: Migration,
): Promise<MigrationProblem[]> {
  const problems: MigrationProblem[] = [];
  while (problems.length < failures + leftOut) {
    const { items } = await client.request({ verb: 'migrate-problems', id, skip: problems.length });
    if (items.length === 0) break;
    problems.push(...items);
  }
  return problems;
}

function verdictOf(runs: readonly Migration[], refused: readonly Refused[]): { text: string; code: number } {
  const has = (...states: readonly Migration['state'][]): boolean => runs.some(({ state }) => states.includes(state));
  if (refused.length > 0 || has('failed', 'interrupted')) {
    return { text: `The migration is not finished. ${AGAIN}`, code: exitCodes.failed.code };
  }
  if (runs.some(isMigrationRunning)) {
    return { text: 'The migration is running. Add --watch to follow it.', code: exitCodes.ok.code };
  }
  if (runs.length === 0) return { text: 'There is no bucket to show.', code: exitCodes.ok.code };

  const { code } = has('incomplete') ? exitCodes.incomplete : exitCodes.ok;
  if (runs.some((run) => run.dry_run)) return { text: 'This was a dry run, which has changed nothing.', code };
  const subject = has('incomplete') ? 'Everything else' : 'Everything';
  const buckets = runs.length === 1 ? 'this bucket' : `these ${runs.length} buckets`;
  return { text: `${subject} that the source lists in ${buckets} was copied and verified.`, code };
}

async function report(
  { output, pool }: CommandSession,
  client: DaemonClient,
  runs: readonly Migration[],
  refused: readonly Refused[],
): Promise<void> {
  output.endProgress();
  if (runs.some((run) => run.from_minio)) {
    for (const line of await minioDifferences(client, pool)) output.line(line);
  }
  const buckets: (Migration & { readonly problems: readonly MigrationProblem[] })[] = [];
  for (const run of runs) buckets.push({ ...run, problems: await problemsOf(client, run) });

  const rows = runs.map((run) => [
    run.bucket,
    run.dry_run && run.state === 'complete' ? 'dry run' : run.state,
    run.total_versions,
    run.copied_versions,
    formatBytes(run.copied_bytes),
    run.updated_versions + run.changed_settings,
    run.removed_versions,
    run.left_out,
    run.failures,
  ]);
  if (rows.length > 0) {
    output.table(
      ['BUCKET', 'STATE', 'VERSIONS', 'COPIED', 'SIZE', 'UPDATED', 'REMOVED', 'LEFT OUT', 'FAILED'],
      rows,
      [2, 3, 4, 5, 6, 7, 8],
    );
  }
  for (const { bucket, reason } of refused) output.line(`Failed: ${bucket}: ${reason}`);
  for (const { bucket, error, problems, failures, left_out: leftOut, unverified_versions: unverified } of buckets) {
    for (const { key, version, reason, failed } of problems) {
      const outcome = failed ? 'Failed' : 'Left out';
      const object = key === null ? bucket : `${bucket}/${key}`;
      const versionText = version === null ? '' : ` (version ${version})`;
      output.line(`${outcome}: ${object}${versionText}: ${reason}`);
    }
    const unlisted = failures + leftOut - problems.length;
    if (unlisted > 0) {
      output.line(`${bucket}: the daemon has no details of ${plural(unlisted, 'problem')}. Another run lists them.`);
    }
    if (unverified > 0) {
      output.line(
        `${bucket}: the source has no checksum of ${plural(unverified, 'version')}, so only the length was checked.`,
      );
    }
    if (error !== null) output.line(`Failed: ${bucket}: ${error}`);
  }

  const { text, code } = verdictOf(runs, refused);
  if (runs.some((run) => run.from_minio && !isMigrationRunning(run))) output.line(HIDDEN_KEYS);
  output.line(text);
  output.result({ pool, buckets, refused });
  process.exitCode = code;
}

/** If the only bucket is refused, or the source cannot be used at all, that is the command's error. */
async function start(
  client: DaemonClient,
  request: Start,
  buckets: readonly string[],
): Promise<{ begun: Migration[]; refused: Refused[] }> {
  const begun: Migration[] = [];
  const refused: Refused[] = [];
  for (const bucket of buckets) {
    try {
      begun.push(await client.request({ ...request, bucket }));
    } catch (thrown) {
      const { code, message, hint } = asOperatingError(thrown);
      if (buckets.length === 1 || ['ENOTCONN', 'ECONNRESET', 'EROFS'].includes(code)) throw thrown;
      refused.push({ bucket, reason: hint === undefined ? message : `${message}. ${hint}` });
    }
  }
  return { begun, refused };
}

/**
 * A restart forgets a dry run, and a run's record goes with its bucket. The result of another run must not stand in for
 * it.
 */
function lost(begun: readonly Migration[], runs: readonly Migration[]): Refused[] {
  const ids = new Set(runs.map(({ id }) => id));
  return begun
    .filter(({ id }) => !ids.has(id))
    .map(({ bucket }) => ({ bucket, reason: 'the daemon no longer has the result of this run' }));
}

export const migrate = remoteCommand('migrate', 'copy buckets from MinIO or another S3 server', {
  takes: {
    '<POOL>': 'the pool',
    '--from <URL>': 'the S3 server, such as https://minio.example.com:9000',
    '--profile <NAME>': 'take the keys from this profile in ~/.aws/credentials',
    '--bucket <NAME>': names('only this bucket'),
    '--region <REGION>': "the source's region, if it does not tell it",
    '--ca <FILE>': "the certificate of the source's private authority",
    '--delete': 'remove the copied versions that the source no longer has',
    '--recopy': 'copy the keys again whose copies were deleted in the pool',
    '--new-address': 'the source is that of the earlier runs, under another URL',
    '--dry-run': 'show what would be copied, and change nothing',
    '--watch': 'show progress until the migration ends',
    '--cancel': { about: 'end the migration, and keep what it has copied', conflicts: ['from', 'watch'] },
  },
  help: `
The pool gets all versions with their metadata, tags, times, ETags and locks,
and the settings of each bucket. The source is only read. Without --profile, the
keys come from AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or from the default
profile. Another run copies only the difference, and continues an interrupted
one. It lists what clients have written or deleted in the pool, and keeps that.

On a running pool, the command starts the migration and returns, unless --watch
is given. Without --from, it shows the last run. The exit code is 10 if items
were left out, and 1 if something has failed that another run may copy.`,
  examples: [
    'tank --from http://minio:9000 --profile old --dry-run',
    'tank --from http://minio:9000 --profile old --watch',
    'tank --from http://minio:9000 --bucket logs --delete',
    'tank',
  ],
}).action(async (session, given) => {
  const { from: url, profile, region, ca, bucket: chosen, dryRun = false, watch = false, cancel } = given;
  const { output } = session;
  const startOptions = [profile, region, ca, given.delete, given.recopy, given.newAddress, given.dryRun];
  if (url === undefined && startOptions.some((value) => value !== undefined)) {
    session.usage("this needs the option '--from <URL>'");
  }
  if (cancel) {
    const { cancelled } = await session.ask({ verb: 'migrate-cancel', buckets: chosen });
    return output.line(
      cancelled.length === 0
        ? 'No migration is running.'
        : `Ended the migration of ${plural(cancelled.length, 'bucket')}.`,
    );
  }
  if (url === undefined) {
    return session.read(async (client) => {
      const runs = watch ? await watched(client, output, chosen) : await lastRuns(client, chosen);
      return report(session, client, runs, []);
    });
  }

  const from = normaliseSource(url);
  if (ca !== undefined && from.startsWith('http:')) refuse('EINVAL', '--ca needs a source with https://');
  // A running daemon sees neither this command's environment nor its home. Another machine uses its own profile.
  const keys = session.remote ? { profile } : await ownKeys(session, { from, profile, region });
  const access = { from, region, ...keys, ca: ca === undefined ? undefined : await readAuthorities(ca) };
  return session.open(async (client, { unmounted }) => {
    const wanted = async (): Promise<readonly string[]> => {
      if (chosen !== undefined) return chosen;
      const source = await client.request({ verb: 'migrate-buckets', ...access });
      return source.buckets;
    };
    const buckets = new Set(await wanted());
    const options = {
      dryRun,
      delete: given.delete === true,
      recopy: given.recopy,
      newAddress: given.newAddress === true,
    };
    const { begun, refused } = await start(client, { verb: 'migrate-start', ...access, ...options }, [...buckets]);
    const started = begun.map(({ bucket }) => bucket);
    const waits = watch || dryRun || unmounted;
    const runs = waits ? await watched(client, output, started) : await lastRuns(client, started);

    const isDone = runs.every(({ state }) => state === 'complete' || state === 'incomplete');
    const wantedNow = isDone ? await wanted() : [];
    const added = wantedNow.filter((name) => !buckets.has(name));
    const late = added.map((bucket) => ({ bucket, reason: 'it was created at the source during the run' }));
    await report(session, client, runs, [...refused, ...lost(begun, runs), ...late]);
  });
});

async function ownKeys(
  { output }: CommandSession,
  access: SourceAccess,
): Promise<Pick<SourceAccess, 'credentials' | 'profile'>> {
  const credentials = await loadSourceKeys(access, systemClock);
  if (credentials.sessionToken === undefined) return { credentials };
  const profile = access.profile ?? (process.env.AWS_PROFILE || 'default');
  const isRenewable = credentials.expiresSeconds !== undefined && PROFILE_NAME.test(profile);
  const fate = isRenewable
    ? `The daemon renews them if it can use the profile "${profile}" too`
    : 'If they expire, run the command again';
  output.warning(`the keys for the source are temporary. ${fate}.`);
  return { credentials, profile: isRenewable ? profile : undefined };
}

/** Returns the lines to print. The sender may lack the right to read the status, which must not fail the migration. */
async function minioDifferences(client: DaemonClient, pool: string): Promise<string[]> {
  const status = await client.request({ verb: 'status' }).catch(ignoreAsUnknown);
  const s3 = status?.s3;
  const acls = 'Buckets from MinIO ignore ACLs, unless "ostraka bucket set --acls" has switched them on.';
  if (s3?.compat === 'minio') return [acls];
  const region = s3 ? `the region ${s3.region}` : "the server's region";
  const command = s3 === null ? 'ostraka s3 enable' : 'ostraka s3 set';
  return present(
    `Clients of MinIO ${s3 ? 'will' : 'may'} notice these differences:`,
    `  Requests must be signed for ${region}.`,
    s3?.signature_v2 !== true && '  Signature Version 2, with which boto3 presigns URLs by default, is refused.',
    '  A web page can use only the buckets whose CORS rules allow its origin.',
    '  A leading slash is part of a key, so "/a" does not find what MinIO has stored as "a".',
    '  In a new bucket, an upload with a public ACL is public.',
    '  AssumeRole without a role works only for users with imported policies.',
    `To remove them, run "${command} ${pool} --compat minio".`,
    acls,
  );
}

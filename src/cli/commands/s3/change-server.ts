/**
 * Enables, changes and disables one of a pool's three servers. A daemon of any release takes only whole settings, so
 * the command reads the present ones and sends them back with its change.
 */
import { withOpeningLock } from '../../../admin/client/opening-lock.js';
import { refuseOpenPool, refuseWaitingMount } from '../../../admin/client/pool-status.js';
import type { AnswerOf, ControlRequest } from '../../../admin/operations.js';
import { systemClock } from '../../../base/async/clock.js';
import { refuse } from '../../../base/errors.js';
import { LIMIT_NAMES, resolveLimits } from '../../../frontend/s3/api/load.js';
import { nodeNotRunning } from '../../../pool/config/cluster-settings.js';
import { changeDefinition, readDefinition, type PoolDefinition } from '../../../pool/config/pool-definition.js';
import { checkCertificate, isExposed } from '../../../pool/config/s3-settings.js';
import { withServerChange, type ServerChange } from '../../../pool/config/server-change.js';
import { audited } from '../../shared/audited.js';
import type { CommandSession } from '../../shared/command.js';
import { storeOnDisks } from '../../shared/server-copy.js';
import { present } from '../../shared/values.js';
import { askDaemon } from '../../shared/with-pool.js';
import { asOptions, type AnySettings } from './server-options.js';

/** Another command's change restarts a server, or opens the pool. */
const LOCK_WAIT_MS = 120_000;
const LOCK_POLL_MS = 50;

type Verb = 's3' | 'console' | 'website';

/** Describes one of the three servers (S3, websites, console), and how its settings are read and applied. */
export interface ServerKind<Settings extends AnySettings, Report extends object> {
  readonly verb: Verb;
  /** The subject of a sentence, such as "the console". */
  readonly name: string;
  /** What others can do to a server without TLS. */
  readonly risk: string;
  readonly defaults: () => Settings;
  /** Returns the settings in force, or the defaults. */
  readonly read: (definition: PoolDefinition) => Settings | Promise<Settings>;
  readonly apply: (session: CommandSession, settings: Settings | undefined) => Promise<Report | null>;
  /** Returns the warnings that the answer to a change calls for. */
  readonly warnings?: (report: Report) => string[];
}

/** Runs `work` with the definition, while no other command of this machine changes a server of the pool. */
export async function exclusively<T>(
  session: CommandSession,
  work: (definition: PoolDefinition) => Promise<T>,
): Promise<T> {
  const { folders, pool } = session;
  // An unknown pool must leave no lock behind.
  await readDefinition(folders, pool);
  const endMs = systemClock.monotonicMs() + LOCK_WAIT_MS;
  while (systemClock.monotonicMs() < endMs) {
    const done = await withOpeningLock(folders, pool, async () => {
      const definition = await readDefinition(folders, pool);
      return { result: await work(definition) };
    });
    if (done !== undefined) {
      await storeOnDisks(session);
      return done.result;
    }
    await systemClock.sleep(LOCK_POLL_MS);
  }
  return refuse('EBUSY', `another command keeps pool "${pool}" busy`, 'Nothing was changed. Try again in a moment.');
}

/**
 * Returns what `enable` keeps: the address, and all that protects. Without `compat`, uploads with a public ACL would
 * become public. Without the proxies, every client would have the rights of the proxy's address.
 */
function lastingPart<Settings extends AnySettings>(before: Settings, defaults: Settings): Settings {
  const { host, port, tls, compat, blockPublicAccess, trustedProxies, metricsTokenSha256, limits = {} } = before;
  const usual = resolveLimits();
  const lowered = LIMIT_NAMES.filter((name) => (limits[name] ?? Infinity) < usual[name]);
  const loweredLimits = Object.fromEntries(lowered.map((name) => [name, limits[name]]));
  const lasting = { host, port, tls, compat, blockPublicAccess, trustedProxies, metricsTokenSha256 };
  return { ...defaults, ...lasting, limits: loweredLimits };
}

function optionsOnlyIn(settings: AnySettings, other: AnySettings): string[] {
  const others = asOptions(other);
  return asOptions(settings).filter((option) => !others.includes(option));
}

/** Returns the options that are gone although the change did not name them. Those may be items of a replaced list. */
function droppedOptions(before: AnySettings, change: ServerChange, after: AnySettings): string[] {
  const named = withServerChange(before, { ...change, domains: undefined, trustedProxies: undefined });
  return optionsOnlyIn(named, after);
}

/**
 * Enables or changes a server, and prints the warnings and the JSON result. `set` keeps all that is not named, and
 * `enable` only the lasting part.
 */
export async function changeServer<Settings extends AnySettings, Report extends object>(
  session: CommandSession,
  kind: ServerKind<Settings, Report>,
  how: 'enable' | 'set',
  change: ServerChange,
): Promise<Report | null> {
  const { output, pool } = session;
  const isEmpty = Object.values(change).every((value) => value === undefined);
  if (how === 'set' && isEmpty) session.usage('give at least one option to change');

  return exclusively(session, async (definition) => {
    if (how === 'set' && definition[kind.verb] === undefined) {
      refuse('EINVAL', `${kind.name} is not enabled for pool "${pool}"`, `Run "ostraka ${kind.verb} enable ${pool}".`);
    }
    const before = await kind.read(definition);
    const base = how === 'set' ? before : lastingPart(before, kind.defaults());
    const settings = withServerChange(base, change);
    await checkCertificate(settings);
    const report = await kind.apply(session, settings);

    const dropped = droppedOptions(before, change, settings);
    const kept = optionsOnlyIn(settings, withServerChange(kind.defaults(), change));
    const warnings = present(
      isExposed(settings) &&
        `this is plain HTTP, so others on the network can ${kind.risk}. Use --cert and --key for HTTPS.`,
      dropped.length > 0 && `these earlier options are dropped: ${dropped.join(' ')}`,
    );
    if (report !== null) warnings.push(...(kind.warnings?.(report) ?? []));
    output.warnings(warnings);
    if (how === 'enable' && kept.length > 0) output.note(`These earlier options are kept: ${kept.join(' ')}`);
    output.result({ pool, enabled: true, ...report, dropped, kept, warnings });
    return report;
  });
}

/** Disables a server, and prints the warnings and the JSON result. */
export function disableServer<Settings extends AnySettings, Report extends object>(
  session: CommandSession,
  kind: ServerKind<Settings, Report>,
): Promise<void> {
  const { output, pool } = session;
  return exclusively(session, async (definition) => {
    await kind.apply(session, undefined);
    const before: AnySettings = definition[kind.verb] ?? kind.defaults();
    // The other nodes of a cluster keep the shared settings of S3.
    const { host, port, tls, trustedProxies } = before;
    const isShared = kind.verb === 's3' && definition.cluster !== undefined;
    const dropped = optionsOnlyIn(isShared ? { host, port, tls, trustedProxies } : before, kind.defaults());
    if (dropped.length > 0) output.note(`To enable it as it was, give these options: ${dropped.join(' ')}`);

    const returns = definition.server !== undefined && kind.verb !== 'website';
    const remedy = kind.verb === 'console' ? ', unless it gets --console off' : '';
    const warnings = present(returns && `"ostraka server" serves ${kind.name} again at its next start${remedy}.`);
    output.warnings(warnings);
    output.result({ pool, enabled: false, dropped, warnings });
  });
}

/** Sends a server's settings to the pool's daemon. If none runs, it stores them and returns undefined. */
export async function configure<R extends ControlRequest<Verb>>(
  { context, folders, pool }: CommandSession,
  request: R,
): Promise<AnswerOf<R['verb']> | undefined> {
  const answer = await askDaemon(context, pool, request);
  if (answer !== undefined) return answer;
  const { verb, settings } = request;
  const definition = await readDefinition(folders, pool);
  // Only a running node passes the shared settings on to its cluster.
  const needsNode = verb === 's3' && settings !== undefined;
  if (definition.cluster !== undefined && needsNode) throw nodeNotRunning(pool, definition.cluster);
  await refuseWaitingMount(definition);
  await refuseOpenPool(definition);
  await audited(context, pool, `${verb}-${settings === undefined ? 'disable' : 'enable'}`, { settings }, async () => {
    await changeDefinition(folders, pool, (now) => ({ ...now, [verb]: settings }));
  });
  // A daemon reads the settings after it opens its socket. One that has started meanwhile either sees them or is found
  // here.
  return askDaemon(context, pool, request);
}

/** Checks a machine's settings for etcd, and creates the client. */
import { Buffer } from 'node:buffer';
import { readFile, stat } from 'node:fs/promises';
import { systemClock, type Cancel, type Clock } from '../../base/async/clock.js';
import { repeatEvery } from '../../base/async/repeat-every.js';
import { asOperatingError, isErrno, orElse, refuse } from '../../base/errors.js';
import type { Log } from '../../base/log.js';
import { printable } from '../../base/printable.js';
import { timeoutFactor, type EtcdSettings } from '../../pool/config/etcd-settings.js';
import type { KeyValueStore } from '../api/key-value.js';
import { clusterPrefix, CONFIG_KEY } from '../api/keys.js';
import { Credentials } from './credentials.js';
import { Endpoint } from './endpoint.js';
import { Endpoints } from './endpoints.js';
import { EtcdStore } from './etcd-store.js';
import { expectStraySockets } from '../../base/async/stray-sockets.js';
import { retry, steady } from '../../base/tasks/backoff.js';
import { RoutedStore } from './routed-store.js';
import { ignoreUntilRetry } from '../../base/expected-errors.js';

/** A client reads the file that lists etcd's members this often. */
const ETCD_MEMBERS_REREAD_MS = 1000;

export interface EtcdOptions {
  readonly clock?: Clock;
  readonly log?: Log;
  /** Replaces ETCD_WATCH_PROBE_MS. */
  readonly watchProbeMs?: number;
}

/** Returns the URL with an explicit port. A message does not repeat a URL that may hold a password. */
function checkedUrl(text: string): string {
  if (text.includes('@')) {
    refuse('EINVAL', 'an etcd endpoint must not contain a user or password; use --etcd-user and --etcd-password-file');
  }
  const url = URL.canParse(text) ? new URL(text) : undefined;
  if (
    url === undefined ||
    !['http:', 'https:'].includes(url.protocol) ||
    url.pathname !== '/' ||
    url.search !== '' ||
    url.hash !== ''
  ) {
    refuse('EINVAL', `the etcd endpoint "${printable(text)}" is not of the form http://HOST:PORT or https://HOST:PORT`);
  }
  // The URL parser drops a port that is the scheme's default.
  return `${url.protocol}//${url.hostname}:${url.port || (/:(80|443)\/?$/.exec(text)?.[1] ?? '2379')}`;
}

function checkedUrls(settings: EtcdSettings): string[] {
  const urls = [...new Set(settings.endpoints.map(checkedUrl))];
  if (urls.length === 0) refuse('EINVAL', 'give at least one etcd endpoint');
  const secure = urls.filter((url) => url.startsWith('https:')).length;
  if (secure > 0 && secure < urls.length) {
    refuse('EINVAL', 'the etcd endpoints must all use https:// or all use http://');
  }
  if (secure === 0 && (settings.caFile ?? settings.certFile ?? settings.keyFile) !== undefined) {
    refuse('EINVAL', 'certificates for etcd need endpoints that begin with https://');
  }
  return urls;
}

/** Returns a clock on which every interval takes longer by a factor. */
function slowed(clock: Clock, factor: number): Clock {
  if (factor === 1) return clock;
  return {
    now: () => clock.now(),
    sleep: (delayMs) => clock.sleep(delayMs),
    yield: () => clock.yield(),
    monotonicMs: () => clock.monotonicMs() / factor,
    after: (delayMs, action) => clock.after(delayMs * factor, action),
  };
}

function urlsIn(settings: EtcdSettings, text: string): string[] {
  return checkedUrls({ ...settings, endpoints: text.match(/\S+/g) ?? settings.endpoints });
}

async function currentUrls(settings: EtcdSettings): Promise<string[]> {
  const text = settings.membersFile === undefined ? '' : await readFile(settings.membersFile, 'utf8').catch(orElse(''));
  return urlsIn(settings, text);
}

function followMembersFile(settings: EtcdSettings, clock: Clock, use: (urls: string[]) => void): Cancel | undefined {
  const { membersFile } = settings;
  if (membersFile === undefined) return undefined;
  let usedStamp: string | undefined;
  const follow = async (): Promise<void> => {
    const { ino, ctimeMs, size } = await stat(membersFile);
    const stamp = `${ino} ${ctimeMs} ${size}`;
    if (stamp === usedStamp) return;
    use(urlsIn(settings, await readFile(membersFile, 'utf8')));
    usedStamp = stamp;
  };
  return repeatEvery(clock, ETCD_MEMBERS_REREAD_MS, () => follow().catch(ignoreUntilRetry));
}

/** Returns the members of the first etcd, and the means to reach others with the same credentials. */
export async function openEndpoints(settings: EtcdSettings, clusterName: string, options: EtcdOptions) {
  expectStraySockets();
  const { log } = options;
  const clock = slowed(options.clock ?? systemClock, timeoutFactor(settings));
  const urls = await currentUrls(settings);
  const prefix = clusterPrefix(clusterName);
  const credentials = await Credentials.read(settings, clock, log);
  const endpointAt = (url: string): Endpoint => new Endpoint(url, credentials, Buffer.from(prefix + CONFIG_KEY), clock);
  const first = new Endpoints(urls.map(endpointAt), clock, log, options.watchProbeMs);
  first.onClose = followMembersFile(settings, clock, (now) => first.replace(now, endpointAt));
  return { first, endpointAt, prefix, clock };
}

/**
 * Creates a client for the keys of one cluster. It connects at its first request, so it can be created while etcd is
 * down.
 * @throws OperatingError if the settings are invalid or a file cannot be read
 */
export async function connectEtcd(
  settings: EtcdSettings,
  clusterName: string,
  options: EtcdOptions = {},
): Promise<KeyValueStore> {
  const { first, endpointAt, prefix, clock } = await openEndpoints(settings, clusterName, options);
  const further = (urls: readonly string[]): KeyValueStore =>
    new EtcdStore(
      new Endpoints(checkedUrls({ ...settings, endpoints: [...urls] }).map(endpointAt), clock, options.log),
      prefix,
      clock,
    );
  return new RoutedStore(new EtcdStore(first, prefix, clock), further, clock);
}

/** Repeats `attempt` while etcd is out of reach, and tells `waiting` why. Without `waiting`, it tries once. */
export function awaitEtcd<T>(attempt: () => Promise<T>, waiting: ((status: string) => void) | undefined): Promise<T> {
  return retry(systemClock, steady(1000), attempt, (error) => {
    if (waiting === undefined || !isErrno(error, 'ENOTCONN')) return false;
    waiting(`Waiting for etcd: ${asOperatingError(error).message}`);
    return true;
  });
}

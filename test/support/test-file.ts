/** Runs one built test file in a new Node process, and decides whether it passed. */
import { packageRoot } from '../../src/base/package-root.js';
import { run } from './run.js';

export interface Outcome {
  readonly passed: boolean;
  readonly seconds: number;
  /** The file's TAP output. */
  readonly stdout: string;
  readonly stderr: string;
}

/** At its own timeout tap reports which test hangs. A process that has not ended this much later is killed. */
const GRACE_SECONDS = 30;
const withoutHooks = new URL('./without-hooks.js', import.meta.url).href;

/**
 * Each file gets a mount namespace where that is allowed. A container or a network namespace of one test would
 * otherwise copy the mounts of the others, and keep them alive.
 */
const UNSHARE = ['unshare', '--mount', '--propagation', 'slave'];
const probe = await run('env', [...UNSHARE, 'true'], { mayFail: true });
const isolation = probe.code === 0 ? UNSHARE : [];

/**
 * A file passes if it exits with 0, prints the plan that ends complete TAP output, and reports no failure.
 * @param machine runs the file instead of this machine
 */
export async function runTestFile(
  path: string,
  env: NodeJS.ProcessEnv,
  timeoutSeconds: number,
  machine: { readonly run: typeof run } = { run },
): Promise<Outcome> {
  const startMs = performance.now();
  const command = [...isolation, process.execPath, `--import=${withoutHooks}`, path];
  const { code, signal, stdout, stderr } = await machine
    .run('env', command, {
      cwd: packageRoot,
      env: { ...env, TAP_TIMEOUT: String(timeoutSeconds) },
      limitMs: (timeoutSeconds + GRACE_SECONDS) * 1000,
      mayFail: true,
    })
    .catch((error: unknown) => ({ code: null, signal: null, stdout: '', stderr: String(error) }));
  return {
    passed: code === 0 && /^1\.\.\d+/m.test(stdout) && !/^ *(not ok|Bail out!)/m.test(stdout),
    seconds: (performance.now() - startMs) / 1000,
    stdout,
    stderr: signal === null ? stderr : `${stderr}The test process was ended by ${signal}.`,
  };
}

/** Returns the reasons for which TAP output skips tests or a whole plan. */
export function skipReasons(tap: string): string[] {
  const skips = tap.matchAll(/^(?: *ok .* # SKIP|1\.\.0 #(?: SKIP)?) ?(.*)$/gm);
  return [...new Set([...skips].map(([, reason = '']) => reason || 'no reason given'))];
}

/** The tier, the kernel, the machine's permissions, a shallow clone or a program without a package cause these. */
const UNAVOIDABLE = [
  /^long tier only$/,
  /^root may write everywhere$/,
  /\bLinux \d/,
  /^no memory cgroup/,
  /^the kernel has no IPv6/,
  // Only the long run of that test installs systemd.
  /^needs systemd-analyze$/,
  // Debian 12 and conda-forge have only etcd 3.4.
  /^OSTRAKA_NEWER_ETCDS is not set$/,
  // Neither of them has Node 26 for arm64.
  /^OSTRAKA_ARM64_NODE is not set$/,
  /knows no immutable files$/,
  /^other users cannot (run|mount) this checkout$/,
  /^this checkout does not have commit/,
];

/** Whether no installation would prevent a skip with this reason. */
export const isUnavoidable = (reason: string): boolean => UNAVOIDABLE.some((pattern) => pattern.test(reason));

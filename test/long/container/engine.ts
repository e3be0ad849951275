/**
 * Provides Podman with its own storage and configuration, and images that stand in for the official ones. Nothing is
 * pulled from a registry: the base comes from debootstrap. All containers, volumes and images are removed after the
 * test.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { statSync } from 'node:fs';
import { mkdir, mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { packageRoot } from '../../../src/base/package-root.js';
import { debianTree } from '../../support/container.js';
import { leaveNothing } from '../../support/janitor.js';
import { lacking, shell } from '../../support/place.js';
import type { Teardown } from '../../support/pool.js';
import { run, type RunOptions, type RunResult } from '../../support/run.js';

export const BASE = 'localhost/base';
export const IMAGE = 'localhost/ostraka';
/** The image has this machine's Node, whose size depends on its version. */
export const ADDED_BYTES_MAX = statSync(process.execPath).size + 62e6;
export const BUILD_LIMIT_MS = 2_400_000;

/** The official slim images leave these files out. */
const SLIM = 'path-exclude /usr/share/doc/*\npath-include /usr/share/doc/*/copyright\npath-exclude /usr/share/man/*\n';

export function lacksEngine(): Promise<string | false> {
  return lacking('podman', 'runc', 'debootstrap', 'patchelf');
}

export class Engine {
  readonly env: NodeJS.ProcessEnv;
  /** The words that enter the network namespace of `isolate`. */
  #enter: string[] = [];
  #leave = (): void => undefined;

  private constructor(readonly root: string) {
    this.env = {
      PATH: `${this.at('bin')}:${process.env.PATH ?? ''}:/usr/sbin`,
      HOME: root,
      CONTAINERS_CONF: this.at('containers.conf'),
      CONTAINERS_STORAGE_CONF: this.at('storage.conf'),
      CONTAINERS_REGISTRIES_CONF: this.at('registries.conf'),
      // The tests run the health check themselves.
      DISABLE_HC_SYSTEMD: 'true',
    };
  }

  /** Creates the engine with the image BASE. */
  static async create(t: Teardown): Promise<Engine> {
    const tree = await debianTree({ bare: true });
    const engine = new Engine(await mkdtemp(join(tmpdir(), 'ostraka-test-')));
    leaveNothing(engine.root);
    t.teardown(() => engine.#destroy());
    await engine.#configure();
    const extra = engine.at('extra');
    await shell('mkdir -p "$1"/etc/dpkg/dpkg.cfg.d "$1"/etc/apt/apt.conf.d', [extra]);
    await writeFile(join(extra, 'etc/dpkg/dpkg.cfg.d/slim'), SLIM);
    // The container reaches Debian's mirror as the host does.
    await writeFile(
      join(extra, 'etc/apt/apt.conf.d/host'),
      (await run('apt-config', ['dump', '--no-empty', 'Acquire'])).stdout,
    );
    const script =
      'set -o pipefail; tar -c --exclude="./var/lib/apt/lists/*" -C "$1" . -C "$2" etc/{dpkg/dpkg.cfg.d/slim,apt/apt.conf.d/host} | podman import -q - "$3"';
    await engine.shell(script, [tree, extra, BASE], { limitMs: BUILD_LIMIT_MS });
    return engine;
  }

  async #configure(): Promise<void> {
    // Podman's own defaults may exceed the host's limits, which it is not always allowed to raise.
    const limits = await readFile('/proc/self/limits', 'utf8');
    const ulimits = Object.entries({ nofile: 'open files', nproc: 'processes' }).map(([name, label]) => {
      const hard = Math.min(
        16_384,
        Number(new RegExp(`^Max ${label} +\\S+ +(\\d+)`, 'm').exec(limits)?.[1] ?? Infinity),
      );
      return `${name}=${hard}:${hard}`;
    });
    const engine = `runtime = "runc"\ncgroup_manager = "cgroupfs"\nevents_logger = "none"\npull_policy = "never"\ntmp_dir = "${this.at('tmp')}"`;
    const containers = `default_ulimits = ${JSON.stringify(ulimits)}\nlog_driver = "k8s-file"`;
    const network = `network_config_dir = "${this.at('networks')}"`;
    await writeFile(
      this.at('containers.conf'),
      `[containers]\n${containers}\n[engine]\n${engine}\n[network]\n${network}\n`,
    );
    await writeFile(
      this.at('storage.conf'),
      `[storage]\ndriver = "overlay"\ngraphroot = "${this.at('graph')}"\nrunroot = "${this.at('run')}"\n`,
    );
    await writeFile(this.at('registries.conf'), '[[registry]]\nlocation = "docker.io"\nblocked = true\n');
    await mkdir(this.at('bin'));
    // The guides' commands are Docker's.
    const docker = '#!/bin/sh\n[ "$1" = compose ] || exec podman "$@"\nshift\nexec podman-compose "$@"\n';
    await writeFile(this.at('bin', 'docker'), docker, { mode: 0o755 });
  }

  at(...parts: readonly string[]): string {
    return join(this.root, ...parts);
  }

  /**
   * Moves all later commands into a new network namespace, which then has the engine's bridge, its rules and the
   * published ports.
   */
  async isolate(): Promise<void> {
    const holder = spawn('unshare', ['--net', 'sh', '-c', 'ip link set lo up && echo && exec cat'], { env: this.env });
    this.#leave = (): void => void holder.stdin.end();
    await Promise.race([once(holder.stdout, 'data'), once(holder, 'exit')]);
    this.#enter = ['nsenter', `--net=/proc/${holder.pid ?? 0}/ns/net`];
  }

  podman(args: readonly string[], options: RunOptions = {}): Promise<RunResult> {
    return run('env', [...this.#enter, 'podman', ...args], { env: this.env, ...options });
  }

  shell(script: string, args: readonly string[] = [], options: RunOptions = {}): Promise<RunResult> {
    return run('env', [...this.#enter, 'bash', '-euc', script, 'bash', ...args], {
      ...options,
      env: { ...this.env, ...options.env },
    });
  }

  /**
   * Builds IMAGE from the Containerfile, with a package of the compiled checkout in place of the stage that compiles.
   */
  async buildFromCheckout(): Promise<void> {
    const env = { ...process.env, NODE_OPTIONS: '', DPKG_DEB_COMPRESSOR_TYPE: 'none' };
    const limitMs = BUILD_LIMIT_MS;
    await run(
      process.execPath,
      [join(packageRoot, 'dist/src/packaging/main.js'), '--only', 'deb', '--out', this.at('package')],
      {
        env,
        limitMs,
      },
    );
    const options = [
      '--pull=never',
      '--network=host',
      '--format=docker',
      `--build-context=package=${this.at('package')}`,
    ];
    const bases = ['BASE_IMAGE', 'NODE_IMAGE'].map((name) => `--build-arg=${name}=${BASE}`);
    await this.podman(['build', ...options, ...bases, '-t', IMAGE, packageRoot], { limitMs });
  }

  /** Returns what IMAGE adds to BASE, uncompressed. */
  async addedBytes(): Promise<number> {
    const [image, base] = (await this.podman(['image', 'inspect', '--format={{.Size}}', IMAGE, BASE])).stdout.split(
      '\n',
    );
    return Number(image) - Number(base);
  }

  async #destroy(): Promise<void> {
    const mayFail = true;
    await this.podman(['rm', '--all', '--force', '--time=0'], { mayFail });
    await this.podman(['network', 'prune', '--force'], { mayFail });
    await this.podman(['rmi', '--all', '--force'], { mayFail });
    this.#leave();
    await run('umount', ['--recursive', this.at('graph', 'overlay')], { mayFail });
    await rm(this.root, { recursive: true, force: true, maxRetries: 5 });
  }
}

/** Estimates the size of the files in a scheduled snapshot, against which a sudden rewrite is judged. */
import type { Clock } from '../../base/async/clock.js';
import { refuse } from '../../base/errors.js';
import { ignoreCodes } from '../../base/expected-errors.js';
import type { PoolNamespace } from '../../engine/filesystem/pool-namespace.js';
import { hasPathPrefix } from '../../engine/history/snapshots/restore-run.js';
import { EXCLUDED_SIZE_AGE_MS } from '../limits.js';

export class SnapshotSize {
  #excluded: { readonly marked: unknown; readonly atMs: number; readonly bytes: number } | undefined;

  constructor(
    private readonly namespace: Pick<PoolNamespace, 'metadataStore' | 'snapshots' | 'history'>,
    private readonly clock: Pick<Clock, 'monotonicMs'>,
    private readonly stopped: () => boolean,
  ) {}

  /** Returns the size of a snapshot that is taken now: the pool's data, less that of the excluded directories. */
  async measure(): Promise<number> {
    const { counters, snapshots } = this.namespace.metadataStore;
    const { marked } = snapshots;
    const atMs = this.clock.monotonicMs();
    if (this.#excluded?.marked !== marked || atMs - this.#excluded.atMs > EXCLUDED_SIZE_AGE_MS) {
      this.#excluded = { marked, atMs, bytes: await this.#countExcluded() };
    }
    return Math.max(0, counters.usedBytes - this.#excluded.bytes);
  }

  async #countExcluded(): Promise<number> {
    const { snapshots, history } = this.namespace;
    const listed = await snapshots.exclusions.list();
    const paths = listed.filter(({ obstacle }) => obstacle === undefined).map(({ path }) => path);
    const outermost = paths.filter((path) => !paths.some((other) => other !== path && hasPathPrefix(path, other)));
    const checkRunning = (): void => {
      if (this.stopped()) refuse('ECANCELED', 'the pool is closing');
    };
    let bytes = 0;
    for (const path of outermost) {
      // The directory may just have been renamed, and a busy index ends a long view.
      const space = await history.space(path, 0, checkRunning).catch(ignoreCodes('ENOENT', 'EBUSY', 'ECANCELED'));
      bytes += space?.total.liveBytes ?? 0;
    }
    return bytes;
  }
}

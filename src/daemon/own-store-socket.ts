/**
 * Serves the store of a cluster's host to that host's own processes, on a Unix socket. No stranger can reach that, so
 * it needs neither TLS nor a worker.
 */
import { Buffer } from 'node:buffer';
import { Mutex } from '../base/async/mutex.js';
import { asOperatingError } from '../base/errors.js';
import { existsOrThrow } from '../base/owned-files.js';
import { type Folders, hostFiles } from '../base/user-folders.js';
import type { S3Server, S3ServerOptions } from '../frontend/s3/api/server.js';
import { clusterOfStore } from '../pool/config/partition-name.js';
import type { S3Settings } from '../pool/config/s3-settings.js';

/** Node would cut a longer path short. */
const SOCKET_PATH_BYTES_MAX = 107;

type Serving = Pick<S3ServerOptions, 'store' | 'encrypted' | 'clock' | 'random' | 'log' | 'audit'>;

export class OwnStoreSocket {
  readonly #changing = new Mutex();
  #server: S3Server | undefined;

  constructor(
    private readonly folders: Folders,
    private readonly pool: string,
    private readonly serving: Serving,
  ) {}

  /** Applies the settings of the pool's S3 server. Without them, the socket is closed. It never rejects. */
  follow(settings: S3Settings | undefined): Promise<void> {
    return this.#changing.enqueue(async () => {
      if (settings !== undefined && this.#server !== undefined) {
        await this.#server.update({ ...settings, tls: undefined });
        return;
      }
      await this.#server?.close();
      this.#server = undefined;
      try {
        this.#server = settings && (await this.#listen(settings));
      } catch (thrown) {
        this.serving.log('warn', `this host reaches its store over the network: ${asOperatingError(thrown).message}`);
      }
    });
  }

  async #listen(settings: S3Settings): Promise<S3Server | undefined> {
    const cluster = clusterOfStore(this.pool);
    const files = cluster === undefined ? undefined : hostFiles(this.folders, cluster);
    if (files === undefined || !(await existsOrThrow(files.settings))) return undefined;
    if (Buffer.byteLength(files.storeSocket) > SOCKET_PATH_BYTES_MAX) return undefined;
    const { startS3Server } = await import('../frontend/s3/server.js');
    return startS3Server({ ...settings, ...this.serving, tls: undefined, socket: files.storeSocket });
  }
}

/**
 * The listening socket of a server. The daemon holds it and never accepts from it, so connections wait there while no
 * worker runs.
 */
import { lookup } from 'node:dns/promises';
import { chmod, rm } from 'node:fs/promises';
import { getSystemErrorMap } from 'node:util';
import { closeDescriptor } from '../../../base/async/descriptors.js';
import { errnoName, OperatingError } from '../../../base/errors.js';
import { nativeIo } from '../../../base/native/native-io.js';
import { cannotListen, type ListenAddress } from '../api/server.js';
import { BACKLOG } from '../protocol/limits.js';

/** Lets a listening socket outlive its daemon. */
export interface ListenerKeeper {
  /** Returns the socket that an earlier daemon has left for this address, if there is one. */
  take(): number | undefined;
  /** Is offered the socket when its last server closes, and returns true if it keeps it for the next daemon. */
  keep(listener: number): boolean;
}

/** A server shares its socket with the one that replaces it at the same address, so that no connection is refused. */
export class ListeningSocket {
  #servers = 1;

  private constructor(
    readonly descriptor: number,
    private readonly keeper: ListenerKeeper | undefined,
  ) {}

  /** @throws OperatingError */
  static async open(at: ListenAddress, keeper: ListenerKeeper | undefined): Promise<ListeningSocket> {
    return new ListeningSocket(keeper?.take() ?? (await openListener(at)), keeper);
  }

  /** Counts another server, which must call `release` too. */
  share(): this {
    this.#servers++;
    return this;
  }

  /** Returns true if the socket stays open for another server. */
  release(): boolean {
    this.#servers--;
    if (this.#servers > 0 || this.keeper?.keep(this.descriptor) === true) return true;
    closeDescriptor(this.descriptor);
    return false;
  }
}

/** Returns the descriptor of a new listening socket. @throws OperatingError */
export async function openListener(at: ListenAddress): Promise<number> {
  const { host, port, partition } = at;
  let descriptor = -1;
  try {
    // The caller leads the partition, so an existing socket is that of a dead process.
    if (partition !== undefined) await rm(partition.socket, { force: true });
    descriptor = nativeIo().listenOn(partition?.socket ?? (await lookup(host)).address, port, BACKLOG);
    if (descriptor < 0) {
      throw new OperatingError(
        errnoName(-descriptor),
        getSystemErrorMap().get(descriptor)?.[1] ?? errnoName(-descriptor),
      );
    }
    if (partition !== undefined) await chmod(partition.socket, 0o600);
    return descriptor;
  } catch (error) {
    if (descriptor >= 0) closeDescriptor(descriptor);
    throw cannotListen(at, error);
  }
}

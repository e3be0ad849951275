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

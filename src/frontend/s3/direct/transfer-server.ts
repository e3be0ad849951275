/**
 * The server of a transfer worker. The router opens two connections for each transfer, and names it in their first
 * lines.
 */
import { createServer, type Server, type Socket } from 'node:net';
import { MessageStream } from '../../../base/async/message-stream.js';
import { BLOB_BYTES_MAX } from '../../../base/limits.js';
import { DraftBuffers } from '../../../engine/objects/draft-buffers.js';
import { DirectStores, type DirectStoresOptions } from '../../../data/storage/direct/direct-stores.js';
import { DIRECT_VERSION } from '../api/direct.js';
import { Hasher } from '../hashing/hasher.js';
import { DirectTransfer } from './transfer.js';
import { ignoreDisconnect } from '../../../base/expected-errors.js';

/** The first line of a connection to a transfer worker holds three numbers and a word. */
const FIRST_LINE_BYTES_MAX = 128;

/** Returns a server that does not listen yet. */
export function createTransferServer(options: DirectStoresOptions): Server {
  const { clock, random } = options;
  const stores = new DirectStores(options);
  const buffers = new DraftBuffers({ blobBytesMax: BLOB_BYTES_MAX, uploadMemoryBytes: 0 }, { clock });
  const hasher = new Hasher(clock);
  const resources = { clock, random, stores, buffers, hasher, bufferedBytes: 0 };
  /** The connections whose partners have not arrived yet. The router's limit on transfers bounds them. */
  const single = new Map<string, Socket>();
  const accept = async (socket: Socket): Promise<void> => {
    const [version, id = '', skipBytes, kind] = (await MessageStream.firstLine(socket, FIRST_LINE_BYTES_MAX)).split(
      ' ',
    );
    const other = single.get(id);
    // The installed program may have changed since the node started.
    if (Number(version) !== DIRECT_VERSION) {
      socket.destroy();
    } else if (other === undefined) {
      single.set(
        id,
        socket.on('close', () => single.delete(id)),
      );
    } else {
      single.delete(id);
      const [control, body] = kind === 'control' ? [socket, other] : [other, socket];
      new DirectTransfer(resources, control, body, Number(skipBytes)).serve();
    }
  };
  const server = createServer(
    (socket) => void accept(socket.on('error', () => socket.destroy())).catch(ignoreDisconnect),
  );
  return server.on('close', () => {
    for (const each of [stores, buffers, hasher]) each.close();
  });
}

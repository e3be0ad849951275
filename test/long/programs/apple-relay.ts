/**
 * Asks an SMB server what a Mac asks before it backs up. smbclient cannot, so a relay adds Apple's question to its
 * CREATE requests.
 */
import { once } from 'node:events';
import { connect, createServer, type AddressInfo } from 'node:net';

/** The offsets in an SMB2 message, behind the four bytes of its length. */
const COMMAND_AT = 12;
const CONTEXTS_AT = 64 + 48;
const CREATE = 5;
const SERVER_QUERY = 1;
const VOLUME_CAPABILITIES = 2;
/** Time Machine accepts only a share with this capability. */
const FULL_SYNC = 4;

function withQuestion(frame: Buffer): Buffer {
  if (frame.readUInt16LE(4 + COMMAND_AT) !== CREATE) return frame;
  const offset = Math.ceil((frame.length - 4) / 8) * 8;
  const changed = Buffer.concat([frame], 4 + offset + 48);
  const message = changed.subarray(4);
  const context = changed.subarray(4 + offset);
  changed.writeUInt32BE(message.length);
  message.writeUInt32LE(offset, CONTEXTS_AT);
  message.writeUInt32LE(context.length, CONTEXTS_AT + 4);
  // The context's header has the offsets and lengths of its name and its data.
  for (const [at, value] of [16, 4, 0, 24, 24].entries()) context.writeUInt16LE(value, 4 + 2 * at);
  context.write('AAPL', 16);
  context.writeUInt32LE(SERVER_QUERY, 24);
  context.writeUInt32LE(VOLUME_CAPABILITIES, 32);
  return changed;
}

/**
 * Returns whether the share offers full sync, or undefined if it ignores the question.
 * @param open opens a file or directory through the given port, without signing
 */
export async function offersFullSync(
  port: number,
  open: (port: number) => Promise<unknown>,
): Promise<boolean | undefined> {
  const answers: Buffer[] = [];
  const relay = createServer((client) => {
    const server = connect(port, '127.0.0.1');
    let pending = Buffer.alloc(0);
    client.on('data', (data: Buffer) => {
      pending = Buffer.concat([pending, data]);
      while (pending.length >= 4) {
        const end = 4 + pending.readUInt32BE();
        if (pending.length < end) break;
        server.write(withQuestion(pending.subarray(0, end)));
        pending = pending.subarray(end);
      }
    });
    server.on('data', (data: Buffer) => answers.push(data)).pipe(client);
    for (const socket of [client, server]) {
      socket.on('error', () => undefined).on('close', () => [client.destroy(), server.destroy()]);
    }
  }).listen(0, '127.0.0.1');
  await once(relay, 'listening');
  await open((relay.address() as AddressInfo).port).finally(() => relay.close());
  const all = Buffer.concat(answers);
  const at = all.indexOf('AAPL');
  return at < 0 ? undefined : (all.readUInt32LE(at + 24) & FULL_SYNC) !== 0;
}

/** Sends commands to a running QEMU over its machine protocol (QMP). */
import { connect } from 'node:net';
import { createInterface } from 'node:readline';

export interface MonitorCommand {
  readonly execute: string;
  readonly arguments?: Readonly<Record<string, unknown>>;
}

/** Runs the commands in order. @throws Error with QEMU's message if one fails */
export async function askMonitor(socketPath: string, commands: readonly MonitorCommand[]): Promise<void> {
  const socket = connect(socketPath);
  const all = [{ execute: 'qmp_capabilities' }, ...commands];
  socket.write(all.map((command) => `${JSON.stringify(command)}\n`).join(''));
  let answers = 0;
  try {
    for await (const line of createInterface({ input: socket })) {
      const message = JSON.parse(line) as { return?: unknown; error?: { desc: string } };
      if (message.error !== undefined) throw new Error(`QEMU refused ${all[answers]?.execute}: ${message.error.desc}`);
      if (message.return !== undefined) answers++;
      if (answers === all.length) return;
    }
    throw new Error('QEMU has closed its monitor');
  } finally {
    socket.destroy();
  }
}

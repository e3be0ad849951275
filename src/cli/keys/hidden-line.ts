/** Reads a line from the terminal without showing it. */
import { createInterface } from 'node:readline';

/** Lines that arrived together with an earlier one, as pasted text does. */
const typedAhead: string[] = [];

/**
 * Resolves with undefined at the end of the input.
 * @param prompt prints the question. It is called once the terminal no longer echoes.
 */
export function readHiddenLine(prompt: () => void): Promise<string | undefined> {
  if (typedAhead.length > 0) {
    prompt();
    const line = typedAhead.shift();
    return Promise.resolve(line);
  }
  // Without an output stream, readline edits the line in raw mode and shows nothing.
  const lines = createInterface({ input: process.stdin, terminal: true, historySize: 0 });
  prompt();
  return new Promise((resolve) => {
    lines.on('line', (line) => {
      typedAhead.push(line);
      queueMicrotask(() => {
        lines.close();
      });
    });
    lines.on('SIGINT', () => {
      process.stdin.setRawMode(false);
      process.kill(process.pid, 'SIGINT');
      // A command that handles the signal must not go on waiting for the line.
      lines.close();
    });
    lines.once('close', () => {
      const line = typedAhead.shift();
      resolve(line);
    });
  });
}

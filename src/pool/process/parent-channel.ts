/** Sends messages to the process that started this one, over Node's IPC channel. */

/** Resolves when the message is sent, or at once if the channel is closed. */
export function sendToParent(message: object): Promise<void> {
  return new Promise((resolve) => {
    if (process.send === undefined || !process.connected) resolve();
    else process.send(message, () => resolve());
  });
}

/** Loaded into a daemon by bugs.test.ts. It kills the daemon right after its message to the command that started it. */
const send = process.send?.bind(process);
if (send !== undefined) {
  process.send = (message) => {
    const sent = send(message);
    if ('ready' in message) process.kill(process.pid, 'SIGKILL');
    return sent;
  };
}

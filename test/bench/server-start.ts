/**
 * Measures the time from the start of `ostraka server` on three empty directories to its first authenticated answer.
 */
import { ListBucketsCommand } from '@aws-sdk/client-s3';
import { TestServer } from '../e2e/starting/rig.js';
import { until } from '../support/pool.js';
import { freePort } from '../support/ports.js';

const times: number[] = [];
for (let round = 0; round < 5; round++) {
  const cleanUp: (() => unknown)[] = [];
  try {
    const server = await TestServer.create({ teardown: (action) => void cleanUp.unshift(action) }, { disks: 3 });
    const listen = `127.0.0.1:${await freePort()}`;
    server.endpoint = `http://${listen}`;
    const start = performance.now();
    server.spawn([...server.place.disks, '--listen', listen]);
    const answers = (): Promise<boolean> =>
      server.s3((client) => client.send(new ListBucketsCommand({}))).then(Boolean, () => false);
    await until('the server answers', answers, 60_000, 40);
    times.push(performance.now() - start);
    await server.stop();
  } finally {
    for (const action of cleanUp) await action();
  }
}
console.log(
  `First answer after ${times
    .sort((a, b) => a - b)
    .map((ms) => (ms / 1000).toFixed(2))
    .join(', ')} s`,
);

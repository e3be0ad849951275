/** The main module of a hashing thread. */
import { on } from 'node:events';
import { parentPort, workerData } from 'node:worker_threads';
import { must } from '../../../base/assert.js';
import { DigestSet, prepare } from './digest-set.js';
import type { Result, Step } from './messages.js';

const port = must(parentPort, 'this module runs in a worker');
const ring = new Uint8Array(workerData as SharedArrayBuffer);
const streams = new Map<number, DigestSet>();

for await (const [steps] of on(port, 'message') as AsyncIterable<[Step[]]>) {
  const results: Result[] = [];
  for (const step of steps) {
    const { stream } = step;
    if (step.kind === 'start') {
      await prepare(step.plan);
      streams.set(stream, new DigestSet(step.plan));
      continue;
    }
    const digests = must(streams.get(stream), 'the stream was started');
    if (step.kind === 'data') digests.update(ring.subarray(step.at, step.at + step.bytes));
    else if (step.kind === 'chunk') results.push({ stream, chunk: digests.endChunk() });
    else {
      if (step.kind === 'finish') results.push({ stream, values: digests.finish() });
      streams.delete(stream);
    }
  }
  port.postMessage(results);
}

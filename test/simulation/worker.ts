/** This worker process runs the histories that workers.ts sends it, one at a time. */
import { run } from './driver.js';
import type { History } from './history.js';

process.on('message', (history: History) => {
  void run(history).then((result) => process.send?.(result));
});

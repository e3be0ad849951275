/**
 * The entry point of an S3 worker (frontend/s3/workers/README.md). Its argument is the name of the pool. It exits when
 * the daemon is gone, and after a bug, which thus costs only the requests of this process.
 */
import { nativeIo } from '../base/native/native-io.js';
import { S3Worker } from '../frontend/s3/workers/worker.js';
import { becomeWorker } from './worker-setup.js';

const worker = new S3Worker();
await becomeWorker('s3-worker', (error) => {
  worker.log('error', 'internal error in an S3 worker', { error });
  worker.flush();
});
await worker.run();
nativeIo().exitAtOnce(0);

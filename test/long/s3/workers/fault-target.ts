/**
 * Loaded into all processes by faults.test.ts. A worker fails with a TypeError when it opens a key that begins with
 * "bug!", and exits at its start while the state directory has a file "no-workers".
 */
import { existsSync } from 'node:fs';
import { join } from 'node:path';

if (process.argv[1]?.endsWith('s3-worker-main.js') === true) {
  if (existsSync(join(process.env.OSTRAKA_STATE_DIR ?? '', 'no-workers'))) process.exit(9);
  const { RemoteStore } = await import('../../../../src/frontend/s3/remote/remote-store.js');
  // eslint-disable-next-line @typescript-eslint/unbound-method -- It is called with its object below.
  const { open } = RemoteStore.prototype;
  RemoteStore.prototype.open = function (bucket, key, ...rest) {
    return key.startsWith('bug!')
      ? Promise.reject(new TypeError(`injected for ${key}`))
      : open.call(this, bucket, key, ...rest);
  };
}

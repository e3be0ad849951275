/** Loaded into a daemon by bugs.test.ts. It makes the store of a blob that begins with "bug!" fail with a TypeError. */
import { BlobWriter } from '../../../src/engine/namespace/content/blob-writer.js';

// eslint-disable-next-line @typescript-eslint/unbound-method -- It is called with its object below.
const { storeClaimed } = BlobWriter.prototype;
BlobWriter.prototype.storeClaimed = function (parts, ...rest) {
  if (Buffer.from(parts[0]?.subarray(0, 4) ?? []).toString() === 'bug!') {
    return Promise.reject(new TypeError('injected by the test'));
  }
  return storeClaimed.call(this, parts, ...rest);
};

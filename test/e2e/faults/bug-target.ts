/** Loaded into a daemon by bugs.test.ts. It makes the store of a blob that begins with "bug!" fail with a TypeError. */
import { BlobWriter } from '../../../src/engine/namespace/content/blob-writer.js';

// eslint-disable-next-line @typescript-eslint/unbound-method -- It is called with its object below.
const { store } = BlobWriter.prototype;
BlobWriter.prototype.store = function (data, ...rest) {
  if (Buffer.from(data.subarray(0, 4)).toString() === 'bug!') {
    return Promise.reject(new TypeError('injected by the test'));
  }
  return store.call(this, data, ...rest);
};

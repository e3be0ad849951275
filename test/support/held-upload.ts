/** An upload that stays in progress for as long as a test wants. */
import { Buffer } from 'node:buffer';
import { once } from 'node:events';
import { request, type IncomingMessage } from 'node:http';
import type { Teardown } from './pool.js';
import { outcomeOf } from './workers/worker-rig.js';

const BODY = Buffer.alloc(4 << 20, 'x');
/** These pieces keep the upload above the server's minimum rate, for more than ten minutes. */
const PIECE_BYTES = 4096;
const PIECE_MS = 1000;

/**
 * Begins a PUT, and resolves once the server reads its body. The returned function sends the rest, and returns `ok` or
 * the failure.
 */
export async function holdUpload(t: Teardown, presignedUrl: string): Promise<() => Promise<string>> {
  const headers = { 'content-length': BODY.length, expect: '100-continue' };
  const upload = request(presignedUrl, { method: 'PUT', headers, agent: false });
  const answered = once(upload, 'response') as Promise<[IncomingMessage]>;
  const outcome = outcomeOf(
    answered.then(([response]) => {
      const { statusCode } = response.resume();
      if (statusCode !== 200) throw Object.assign(new Error(), { code: `status ${statusCode}` });
    }),
  );
  await Promise.race([once(upload, 'continue'), outcome]);
  let sentBytes = 0;
  const timer = setInterval(() => {
    upload.write(BODY.subarray(sentBytes, sentBytes + PIECE_BYTES));
    sentBytes += PIECE_BYTES;
  }, PIECE_MS);
  t.teardown(() => {
    clearInterval(timer);
    upload.destroy();
  });
  return () => {
    clearInterval(timer);
    upload.end(BODY.subarray(sentBytes));
    return outcome;
  };
}

/** Asks an Ostraka server for the space of its pool. */
import { HeadBucketCommand, type S3Client } from '@aws-sdk/client-s3';
import { parseStoreSpace, SPACE_HEADER, type StoreSpace } from '../../../base/data/store-space.js';

interface WithHeaders {
  readonly headers: Record<string, string | undefined>;
}

/** Resolves with undefined if the server does not tell. */
export async function askSpace(
  sdk: S3Client,
  bucket: string,
  abortSignal: AbortSignal,
): Promise<StoreSpace | undefined> {
  const command = new HeadBucketCommand({ Bucket: bucket });
  let answer: string | undefined;
  command.middlewareStack.add(
    (next) => async (call) => {
      (call.request as WithHeaders).headers[SPACE_HEADER] = 'yes';
      const result = await next(call);
      answer = (result.response as WithHeaders).headers[SPACE_HEADER];
      return result;
    },
    { step: 'build' },
  );
  // With options, the SDK builds the middleware for this command, instead of reusing that of an earlier one.
  await sdk.send(command, { abortSignal });
  return parseStoreSpace(answer);
}

/** Lists, deletes and retains the versions of objects. */
import { asOperatingError, OperatingError } from '../../../base/errors.js';
import { isoTime } from '../../../base/values/moment.js';
import { type AnswerElement, parseDateMs } from './answers.js';
import { type BucketHttp, type BucketHttpCall, withDocument } from './bucket-http.js';
import { type StorePrefix, parseBucketLock, parseRetentionMode, settingCall } from './bucket-settings.js';
import { isTransient, errorHttpStatus } from './failures.js';
import { KEYS_PER_REQUEST_MAX } from './limits.js';
import { listedObject, withRestoreStatus } from './listed.js';
import type { Requests } from './requests.js';
import type {
  StoreVersion,
  BucketProtection,
  RetentionMode,
  VersionCursor,
  StoreVersionPage,
  StoreVersions,
} from './versioned-client.js';

/** Asks for S3's names of the elements. Google refuses a request that mixes x-goog and x-amz headers. */
const GOOGLE_LISTING_HEADERS = { 'x-amz-interop-list-objects-format': 'enabled' };

/** Returns the error if the store has refused a request for good, and throws any other. */
function refusal(thrown: unknown): OperatingError {
  const error = asOperatingError(thrown);
  if (errorHttpStatus(error) === undefined || isTransient(error) || error.code === 'ENXIO') throw error;
  return error;
}

/** Returns the call that sets the retention of a version. */
export function retentionCall(
  object: Omit<BucketHttpCall, 'method'>,
  mode: RetentionMode,
  untilSeconds: number,
): Promise<BucketHttpCall> {
  const call = { ...object, method: 'PUT', query: { ...object.query, retention: '' } } as const;
  return withDocument(
    call,
    'Retention',
    `<Mode>${mode}</Mode><RetainUntilDate>${isoTime(untilSeconds)}</RetainUntilDate>`,
  );
}

function listedVersion(entry: AnswerElement): StoreVersion {
  const version = entry.textOf('VersionId') ?? 'null';
  return { ...listedObject(entry), version, isMarker: entry.name === 'DeleteMarker' };
}

export class ObjectVersions implements StoreVersions {
  /** True once the store has listed versions in Google's form. */
  #isGoogle = false;

  constructor(
    private readonly http: BucketHttp,
    private readonly requests: Requests,
    private readonly place: StorePrefix,
  ) {}

  #document(call: BucketHttpCall): Promise<AnswerElement> {
    return this.requests.run((attempt) => this.http.document(call, attempt));
  }

  async protection(): Promise<BucketProtection> {
    const isVersioned = await this.#isVersioned();
    if (!isVersioned) return { isVersioned, hasLock: false };
    const lock = await this.#document(settingCall('object-lock')).catch(refusal);
    if (lock instanceof OperatingError) return { isVersioned, hasLock: false };
    return { isVersioned, ...parseBucketLock(lock) };
  }

  async #isVersioned(): Promise<boolean> {
    const versioning = await this.#document(settingCall('versioning')).catch(refusal);
    if (!(versioning instanceof OperatingError)) return versioning.first('Status') !== undefined;
    if (versioning.code !== 'EACCES') return false;
    // Credentials that are limited to a prefix may list its versions without seeing the bucket's settings.
    const listing = await this.list('ostraka.none').catch(refusal);
    return !(listing instanceof OperatingError);
  }

  async list(prefix: string, from?: VersionCursor): Promise<StoreVersionPage> {
    const { address, prefix: own } = this.place;
    const query = {
      versions: '',
      prefix: own + prefix,
      'key-marker': from?.key,
      'version-id-marker': from?.version,
      'max-keys': String(KEYS_PER_REQUEST_MAX),
    };
    const isGoogle = this.#isGoogle;
    const form = isGoogle ? GOOGLE_LISTING_HEADERS : {};
    const page = await withRestoreStatus((more) =>
      this.#document({ method: 'GET', query, headers: { ...form, ...more } }),
    );
    const lacksIds = isGoogleListing(page);
    if (lacksIds && !isGoogle) {
      this.#isGoogle = true;
      return this.list(prefix, from);
    }
    const truncated = page.textOf('IsTruncated')?.trim().toLowerCase();
    const key = page.textOf('NextKeyMarker') ?? '';
    const version = page.textOf('NextVersionIdMarker') || undefined;
    const advances = key !== '' && (key !== from?.key || version !== from.version);
    const isComplete = truncated === 'false' || (truncated === 'true' && advances);
    // A store that does not know the call may list the objects.
    if (!isComplete || lacksIds || page.first('Contents') !== undefined) {
      throw new OperatingError('EIO', 'the store did not answer with a valid listing of versions', { disk: address });
    }
    const entries = [...page.all('Version'), ...page.all('DeleteMarker')].map(listedVersion);
    const wanted = entries.filter((entry) => entry.key.startsWith(query.prefix));
    wanted.sort((a, b) => Number(a.key > b.key) - Number(a.key < b.key));
    const listed = { versions: wanted, next: truncated === 'true' ? { key, version } : undefined };
    const { versions, next } = isGoogle ? sortVersionPage(listed, address) : listed;
    return { versions: versions.map((entry) => ({ ...entry, key: entry.key.slice(own.length) })), next };
  }

  async delete(key: string, version: string): Promise<void> {
    const call = { method: 'DELETE', key: this.place.prefix + key, query: { versionId: version } } as const;
    const answer = await this.requests.run((attempt) => this.http.ask(call, attempt)).catch(refusal);
    if (!(answer instanceof OperatingError) || answer.code === 'ENOENT') return;
    // MinIO refuses a retained version with the status 400, and Amazon with 403.
    if (errorHttpStatus(answer) !== 400 && answer.code !== 'EACCES') throw answer;
    const hint =
      'Allow s3:DeleteObjectVersion. If the bucket has Object Lock, also allow s3:GetBucketObjectLockConfiguration.';
    throw new OperatingError('EACCES', `a version cannot be deleted: ${answer.message}`, {
      disk: this.place.address,
      path: key,
      hint,
    });
  }

  async retain(key: string, version: string, mode: RetentionMode, untilSeconds: number): Promise<void> {
    const object = { key: this.place.prefix + key, query: { versionId: version } };
    const put = async (chosen: RetentionMode): Promise<unknown> => {
      const call = await retentionCall(object, chosen, untilSeconds);
      return this.requests.run((attempt) => this.http.ask(call, attempt));
    };
    const refused = await put(mode).catch(refusal);
    if (!(refused instanceof OperatingError) || refused.code === 'ENOENT') return;
    // A store neither shortens a retention nor changes its mode.
    const query = { ...object.query, retention: '' };
    const answer = await this.#document({ ...object, method: 'GET', query }).catch(refusal);
    const present = answer instanceof OperatingError ? undefined : answer;
    const presentMs = parseDateMs(present?.textOf('RetainUntilDate')) ?? -Infinity;
    if (presentMs >= untilSeconds * 1000) return;
    const presentMode = parseRetentionMode(present) ?? mode;
    if (presentMode !== mode) {
      await put(presentMode);
      return;
    }
    throw new OperatingError(refused.code, `the retention of an object cannot be extended: ${refused.message}`, {
      disk: this.place.address,
      path: key,
      hint: 'Allow s3:PutObjectRetention and s3:GetObjectRetention.',
    });
  }
}

/**
 * Whether a page comes from Google Cloud Storage, and so has no version ids. Google names versions by their generation,
 * a number that grows, and lists them in the order of that number.
 */
function isGoogleListing(page: AnswerElement): boolean {
  return page
    .all('Version')
    .some((entry) => entry.first('Generation') !== undefined && entry.first('VersionId') === undefined);
}

function compare(a: StoreVersion, b: StoreVersion): number {
  if (a.key !== b.key) return a.key < b.key ? -1 : 1;
  return b.version.localeCompare(a.version, 'en', { numeric: true });
}

/**
 * Puts the versions of each key into S3's order. A key that may continue on the next page is left for that page.
 * @throws OperatingError EIO if the versions of one key fill a page
 */
function sortVersionPage({ versions, next }: StoreVersionPage, disk: string): StoreVersionPage {
  const openKey = versions.at(-1)?.key;
  if (next === undefined || openKey === undefined) return { versions: [...versions].sort(compare), next };
  const whole = versions.filter(({ key }) => key !== openKey);
  const last = whole.at(-1);
  if (last === undefined) {
    throw new OperatingError('EIO', 'an object has more versions than one page of a listing holds', {
      disk,
      path: openKey,
      hint: 'Delete its later versions in the store. The oldest one belongs to the backup.',
    });
  }
  return { versions: whole.sort(compare), next: { key: last.key, version: last.version } };
}

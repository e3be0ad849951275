/** The metadata in which S3 clients describe the content of an object, and which is wrong once that changes. */

/** These are the names of rclone, s3cmd, s5cmd, mc, s3fs, DataSync, Cyberduck, gsutil and Backblaze's tools. */
export const CONTENT_METADATA: readonly string[] = [
  'mtime',
  'file-mtime',
  'goog-reserved-file-mtime',
  'last-modified',
  'src_last_modified_millis',
  's3cmd-attrs',
  'mc-attrs',
  'md5',
  'md5chksum',
  'md5sum',
  'sha1',
  'large_file_sha1',
  'sha256',
  'sha256sum',
  'checksum',
].map((name) => `meta.${name}`);

/** An entry of an object's metadata is an extended attribute with this prefix. */
export const METADATA_PREFIX = 'user.s3.';

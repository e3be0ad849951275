/** The names of the bucket settings that concern access. Both the S3 API and `ostraka bucket` use them. */
export const ACCESS_SETTINGS = {
  /** The document as it was given. */
  policy: 'policy',
  acl: 'acl',
  ownership: 'ownership',
  /** The names of the Block Public Access settings that are on, separated by commas. */
  publicBlocks: 'public-access-block',
  /** It is set before the first object of the bucket gets an ACL. */
  objectAcls: 'object-acls',
} as const;

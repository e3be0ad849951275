/** The sizes that decide how an upload collects its blobs. */
export interface DraftSizes {
  readonly blobBytesMax: number;
  /** The setting `upload-memory`. With more of it, more uploads get full blobs, which need fewer seeks. */
  readonly uploadMemoryBytes: number;
}

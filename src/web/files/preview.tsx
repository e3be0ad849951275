/** Shows the content of a file. Nothing in it can run: an SVG is an image, and HTML is text. */
import { useState } from 'preact/hooks';
import { formatBytes } from '../ui/format.js';
import { ONCE, useLoad } from '../ui/load.js';
import { Empty, Loaded } from '../ui/states.js';
import { guessFileKind, shownName } from '../ui/names.js';
import type { FileSource, Item } from './source.js';

/** A browser lays out this much text without delay. */
const TEXT_BYTES_MAX = 128 * 1024;
/** A larger image would take long to arrive, and much memory to decode. */
const IMAGE_BYTES_MAX = 64 * 1024 * 1024;

/** The properties of a dialog that acts on one entry. */
export interface DialogProps extends ItemProps {
  readonly onClose: () => void;
}

/** The properties of a component that shows one entry. */
export interface ItemProps {
  readonly source: FileSource;
  readonly item: Item;
}

function NoPreview({ children }: { readonly children: string }) {
  return (
    <Empty icon="file" title="No preview">
      {children}
    </Empty>
  );
}

function TextPreview({ source, item }: ItemProps) {
  const load = useLoad(
    async (signal) => new TextDecoder().decode(await source.head(item, TEXT_BYTES_MAX, signal), { stream: true }),
    [item.entry.ino, item.entry.size, item.entry.modified_at],
    ONCE,
  );
  return (
    <Loaded load={load}>
      {(text) =>
        // Binary data has NUL bytes, or many bytes that are not UTF-8.
        text.includes('\0') || text.split('\ufffd').length > 2 + text.length / 10 ? (
          <NoPreview>The console shows images, audio, video and text. Download the file to open it.</NoPreview>
        ) : (
          <>
            <pre class="preview-text" tabIndex={0} role="region" aria-label="Content">
              {text}
            </pre>
            {(item.entry.size ?? 0) > TEXT_BYTES_MAX && (
              <p class="small muted">These are the first {formatBytes(TEXT_BYTES_MAX)}.</p>
            )}
          </>
        )
      }
    </Loaded>
  );
}

export function Preview({ source, item }: ItemProps) {
  const [hasFailed, setFailed] = useState(false);
  const { name, size = 0, customer_key: hasCustomerKey } = item.entry;
  const kind = guessFileKind(name);
  if (hasCustomerKey === true) {
    return <NoPreview>The file is encrypted with a key that only its S3 client has (SSE-C).</NoPreview>;
  }
  if (item.entry.size === 0) return <NoPreview>The file is empty.</NoPreview>;
  // A media element does not say why it failed. Reading the file as text shows a denial or a read error.
  if (hasFailed || kind === 'text' || kind === 'file') return <TextPreview source={source} item={item} />;
  if (kind === 'image' && size > IMAGE_BYTES_MAX) {
    return <NoPreview>The image is too large. Download it to open it.</NoPreview>;
  }
  const media = { src: source.url(item, { inline: true }), onError: () => setFailed(true) };
  return (
    <div class="preview-media">
      {kind === 'image' && <img {...media} alt={`Preview of ${shownName(name)}`} />}
      {kind === 'audio' && <audio {...media} controls preload="metadata" />}
      {kind === 'video' && <video {...media} controls preload="metadata" />}
    </div>
  );
}

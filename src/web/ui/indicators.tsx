/** Small displays of a state: badges, progress bars and notices. */
import type { ComponentChildren } from 'preact';
import { Icon, type IconName } from './icons.js';

/** The meaning that the colour of a badge, a bar or a notice conveys. */
export type Tone = 'neutral' | 'info' | 'good' | 'warning' | 'danger';

interface ToneProps {
  readonly tone?: Tone;
  readonly children: ComponentChildren;
}

export function toneIcon(tone: Tone): IconName {
  return tone === 'neutral' ? 'info' : tone;
}

export function Badge({ tone = 'neutral', dot = false, children }: ToneProps & { readonly dot?: boolean }) {
  return <span class={`badge tone-${tone}${dot ? ' dot' : ''}`}>{children}</span>;
}

/** A progress bar. `value` runs from 0 to 1, and is null while the total is unknown. */
export function Progress({
  value,
  label,
  tone = 'info',
}: {
  readonly value: number | null;
  readonly label: string;
  readonly tone?: Tone;
}) {
  const percent = value === null || Number.isNaN(value) ? undefined : Math.min(100, Math.max(0, value * 100));
  return (
    <div
      class={`progress tone-${tone}${percent === undefined ? ' unknown' : ''}`}
      role="progressbar"
      aria-label={label}
      aria-valuenow={percent === undefined ? undefined : Math.round(percent)}
    >
      <div style={percent === undefined ? {} : { width: `${percent}%` }} />
    </div>
  );
}

/** A message within a page or a form. Screen readers announce one whose tone is danger. */
export function Notice({ tone = 'info', children }: ToneProps) {
  return (
    <div class={`notice tone-${tone}`} role={tone === 'danger' ? 'alert' : undefined}>
      <Icon name={toneIcon(tone)} />
      <div class="grow">{children}</div>
    </div>
  );
}

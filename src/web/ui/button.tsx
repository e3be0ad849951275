/** Buttons, and links that look like them. */
import type { ComponentChildren } from 'preact';
import { Icon, type IconName } from './icons.js';

interface ButtonProps {
  readonly variant?: 'primary' | 'secondary' | 'danger' | 'ghost';
  readonly small?: boolean;
  readonly icon?: IconName;
  /** The accessible name. A button without children needs it, and shows it as a tooltip. */
  readonly label?: string;
  /** Shows a spinner and ignores clicks. The button keeps the focus, which a disabled one would lose. */
  readonly busy?: boolean;
  readonly disabled?: boolean;
  readonly type?: 'button' | 'submit';
  /** Makes the button a link. */
  readonly href?: string;
  readonly download?: string;
  readonly onClick?: () => void;
  readonly children?: ComponentChildren;
}

export function Button(props: ButtonProps) {
  const { variant = 'secondary', small = false, busy = false, icon, label, href, children } = props;
  const iconOnly = children === undefined;
  const shared = {
    class: `button ${variant}${small ? ' small' : ''}${iconOnly ? ' icon-only' : ''}`,
    'aria-label': label,
    title: iconOnly ? label : undefined,
    onClick: (event: Event) => {
      if (busy) event.preventDefault();
      else props.onClick?.();
    },
  };
  const picture = busy ? <span class="spinner" /> : icon !== undefined && <Icon name={icon} />;
  if (href !== undefined) {
    return (
      <a {...shared} href={href} download={props.download}>
        {picture}
        {children}
      </a>
    );
  }
  return (
    <button {...shared} type={props.type ?? 'button'} disabled={props.disabled} aria-busy={busy}>
      {picture}
      {children}
    </button>
  );
}

/** A button that opens a list of actions. The list is a popover, so Escape and a click elsewhere close it. */
import { useId, useRef } from 'preact/hooks';
import { Icon, type IconName } from './icons.js';

export interface MenuItem {
  readonly label: string;
  readonly icon?: IconName;
  readonly danger?: boolean;
  readonly onSelect: () => void;
}

const MARGIN_PX = 4;

/** A button that opens a list of actions. Items that are false are left out. */
export function Menu({ label, items }: { readonly label: string; readonly items: readonly (MenuItem | false)[] }) {
  const id = useId();
  const button = useRef<HTMLButtonElement>(null);
  const list = useRef<HTMLDivElement>(null);
  const shown = items.filter((item) => item !== false);
  const place = () => {
    if (button.current === null || list.current === null) return;
    const { top, bottom, right } = button.current.getBoundingClientRect();
    const { clientWidth, clientHeight } = document.documentElement;
    const below = bottom < clientHeight * 0.6;
    Object.assign(list.current.style, {
      right: `${clientWidth - right}px`,
      top: below ? `${bottom + MARGIN_PX}px` : 'auto',
      bottom: below ? 'auto' : `${clientHeight - top + MARGIN_PX}px`,
    });
  };
  const moveFocus = (event: KeyboardEvent) => {
    if ((event.key !== 'ArrowDown' && event.key !== 'ArrowUp') || list.current?.matches(':popover-open') !== true) {
      return;
    }
    event.preventDefault();
    const buttons = Array.from(list.current.querySelectorAll('button'));
    const at = buttons.findIndex((item) => item === document.activeElement);
    buttons.at(event.key === 'ArrowDown' ? (at + 1) % buttons.length : Math.max(at, 0) - 1)?.focus();
  };
  if (shown.length === 0) return null;
  return (
    <>
      <button
        ref={button}
        type="button"
        class="button ghost small icon-only"
        aria-label={label}
        popovertarget={id}
        onClick={place}
        onKeyDown={moveFocus}
      >
        <Icon name="more" size={18} />
      </button>
      <div ref={list} id={id} class="menu" popover="auto" onKeyDown={moveFocus}>
        {shown.map((item) => (
          <button
            key={item.label}
            type="button"
            class={item.danger === true ? 'destructive' : undefined}
            onClick={() => {
              list.current?.hidePopover();
              button.current?.focus();
              item.onSelect();
            }}
          >
            {item.icon !== undefined && <Icon name={item.icon} />}
            {item.label}
          </button>
        ))}
      </div>
    </>
  );
}

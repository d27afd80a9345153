// A dialog above the page. The browser keeps the focus in it, closes it on Escape and gives the focus back.

import type { ComponentChildren } from 'preact'
import { useLayoutEffect, useRef } from 'preact/hooks'
import { Icon } from './icon.tsx'

interface DialogProps {
  readonly title: string
  /** Missing where it cannot be left. */
  readonly onClose?: () => void
  readonly children: ComponentChildren
}

/** For work of many steps that a dialog has begun, and that ends when it is closed. */
export function useIsOpen(): () => boolean {
  const isOpen = useRef(true)
  useLayoutEffect(() => () => void (isOpen.current = false), [])
  return () => isOpen.current
}

export function Dialog({ title, onClose, children }: DialogProps) {
  const dialog = useRef<HTMLDialogElement>(null)
  // At once, so that what is typed next arrives in it.
  useLayoutEffect(() => {
    const shown = dialog.current!
    shown.showModal()
    shown.querySelector<HTMLElement>('input, select, textarea')?.focus()
    return () => shown.close()
  }, [])
  return (
    <dialog
      ref={dialog}
      aria-label={title}
      onCancel={(event) => {
        event.preventDefault()
        onClose?.()
      }}
      onClick={({ target, currentTarget }) => {
        if (target === currentTarget) onClose?.()
      }}
    >
      <div class="dialog">
        <header>
          <h2>{title}</h2>
          {onClose !== undefined && (
            <button type="button" class="quiet" aria-label="Close" onClick={onClose}>
              <Icon name="close" />
            </button>
          )}
        </header>
        {children}
      </div>
    </dialog>
  )
}

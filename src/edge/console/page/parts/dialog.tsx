// A modal dialog. The browser traps focus inside it, closes it on Escape and then restores the previous focus.

import type { ComponentChildren } from 'preact'
import { useLayoutEffect, useRef } from 'preact/hooks'
import { Icon } from './icon.tsx'

interface DialogProps {
  readonly title: string
  /** Called when the user dismisses the dialog. If omitted, the dialog cannot be dismissed. */
  readonly onClose?: () => void
  readonly children: ComponentChildren
}

/**
 * Returns a function that reports whether the dialog is still mounted, so that a multi-step task can stop when the
 * dialog closes.
 */
export function useIsDialogOpen(): () => boolean {
  const isOpen = useRef(true)
  useLayoutEffect(() => () => void (isOpen.current = false), [])
  return () => isOpen.current
}

export function Dialog({ title, onClose, children }: DialogProps) {
  const dialog = useRef<HTMLDialogElement>(null)
  // Open and focus the dialog synchronously, so that it receives the next keystroke.
  useLayoutEffect(() => {
    const element = dialog.current!
    element.showModal()
    element.querySelector<HTMLElement>('input, select, textarea')?.focus()
    return () => element.close()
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

// Components for forms in dialogs. `FormDialog` submits one request and shows its progress, its error and the
// equivalent curl command. A dialog with several steps combines `DialogForm` with its own buttons.

import type { ComponentChildren } from 'preact'
import { useAsyncAction } from './action.ts'
import { CodeSnippet } from './code-line.tsx'
import { Dialog } from './dialog.tsx'
import { ErrorNotice } from './notice.tsx'

interface FormDialogProps {
  readonly title: string
  /** The label of the submit button. */
  readonly button: string
  /** Whether to style the submit button as a destructive action. */
  readonly isDestructive?: boolean
  /** Whether the submit button is enabled. It is always disabled while `onSubmit` runs. */
  readonly canSubmit?: boolean
  /** The equivalent curl command, or null if the form is too incomplete to show one. */
  readonly curl: string | null
  /** Sends the request. If it throws, the dialog shows the error. */
  readonly onSubmit: () => Promise<void>
  readonly onClose: () => void
  /** The fields of the form. */
  readonly children: ComponentChildren
  /** Content below the submit button, such as the result of the request. */
  readonly footer?: ComponentChildren
}

export function FormDialog({
  title,
  button,
  isDestructive = false,
  canSubmit = true,
  curl,
  onSubmit,
  onClose,
  children,
  footer,
}: FormDialogProps) {
  const { isBusy, error, run } = useAsyncAction(onSubmit)
  return (
    <Dialog title={title} onClose={onClose}>
      <DialogForm onSubmit={run}>
        {children}
        <ErrorNotice error={error} />
        <button class={isDestructive ? 'danger' : 'primary'} disabled={!canSubmit || isBusy}>
          {button}
        </button>
        {footer}
      </DialogForm>
      {curl !== null && <CodeSnippet text={curl} label="Equivalent curl command" />}
    </Dialog>
  )
}

/** A form that stacks its fields vertically and calls `onSubmit` instead of loading a new page. */
export function DialogForm({ onSubmit, children }: { onSubmit: () => void; children: ComponentChildren }) {
  return (
    <form
      class="stack"
      onSubmit={(event) => {
        event.preventDefault()
        onSubmit()
      }}
    >
      {children}
    </form>
  )
}

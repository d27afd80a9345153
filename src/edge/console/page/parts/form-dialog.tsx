// Components for forms in dialogs. `FormDialog` submits one request and shows its progress, its error and the
// equivalent curl command. A dialog with several steps combines `DialogForm` with its own buttons.

import type { ComponentChildren } from 'preact'
import { useState } from 'preact/hooks'
import type { Effect } from '../../../../../openapi/client/types.gen.ts'
import { useAsyncAction } from './action.ts'
import { CodeSnippet } from './code-line.tsx'
import { Dialog, useIsDialogOpen } from './dialog.tsx'
import { ErrorNotice } from './notice.tsx'
import { type ChangeRequest, EffectList, findHarmfulEffects } from './effects.tsx'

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
  /** The request that `onSubmit` sends, if it has a dry run. The user must then accept its harmful effects. */
  readonly change?: ChangeRequest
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
  change,
  onSubmit,
  onClose,
  children,
  footer,
}: FormDialogProps) {
  const [plan, setPlan] = useState<{ request: string; effects: readonly Effect[] } | null>(null)
  const isOpen = useIsDialogOpen()
  // An edit to the form needs a new plan.
  const request = JSON.stringify(change)
  const shown = plan !== null && plan.request === request ? plan.effects : null
  const { isBusy, error, run } = useAsyncAction(async () => {
    const effects = change === undefined || shown !== null ? [] : await findHarmfulEffects(change)
    if (effects.length > 0) setPlan({ request, effects })
    else if (isOpen()) await onSubmit()
  })
  return (
    <Dialog title={title} onClose={onClose}>
      <DialogForm onSubmit={run}>
        {children}
        <EffectList effects={shown ?? []} />
        <ErrorNotice error={error} />
        <button class={isDestructive || shown !== null ? 'danger' : 'primary'} disabled={!canSubmit || isBusy}>
          {shown === null ? button : `${button} anyway`}
        </button>
        {shown !== null && (
          <button type="button" onClick={onClose}>
            Cancel
          </button>
        )}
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

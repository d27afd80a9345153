// Components for forms in dialogs. `FormDialog` submits one request and shows its progress, its error and the
// equivalent curl command. A dialog with several steps combines `DialogForm` with its own buttons.

import type { ComponentChildren } from 'preact'
import { useContext, useEffect, useRef, useState } from 'preact/hooks'
import { createContext } from 'preact'
import type { Effect } from '../../../../../openapi/client/types.gen.ts'
import { useAsyncAction, ActionButton, ignoreRepeats } from './action.tsx'
import { CodeSnippet } from './code-line.tsx'
import { Dialog, useIsDialogOpen } from './dialog.tsx'
import { ErrorNotice } from './notice.tsx'
import { type ChangeRequest, EffectList, findEffectsToAccept } from './effects.tsx'
import { FieldError, FormFields } from './form-field.tsx'
import { fieldErrorsOf } from '../api/problem-text.ts'
import { ApiError } from '../api/request.ts'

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
  /** What the user must accept even if the dry run finds no harm. */
  readonly consequence?: string
  /** Adds what the form knows to the effects, such as the amount that would be lost. */
  readonly explainEffects?: (effects: readonly Effect[]) => Promise<readonly Effect[]>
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
  consequence,
  explainEffects,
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
  const action = useAsyncAction(async () => {
    const effects = change === undefined || shown !== null ? [] : await findEffectsToAccept(change)
    if (effects.length > 0 || (consequence !== undefined && shown === null)) {
      setPlan({ request, effects: (await explainEffects?.(effects)) ?? effects })
      ignoreRepeats()
    } else if (isOpen()) await onSubmit()
  })
  return (
    <Dialog title={title} onClose={onClose}>
      {/* Enter in a field never accepts a warning. */}
      <DialogForm error={action.error} onSubmit={() => shown === null && canSubmit && action.run()}>
        {children}
        {shown !== null && (
          <div class="stack effects" tabIndex={-1} ref={focusOnMount}>
            {consequence !== undefined && <p class="notice warn">{consequence}</p>}
            <EffectList effects={shown} />
          </div>
        )}
        <FormError />
        <ActionButton
          key={shown === null}
          class={isDestructive || shown !== null ? 'danger' : 'primary'}
          action={action}
          submits={shown === null}
          disabled={!canSubmit}
        >
          {shown === null ? button : `${button} anyway`}
        </ActionButton>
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

/** A ref callback that focuses an element once. An inline function would focus it again at every render. */
export function focusOnMount(element: HTMLElement | null): void {
  element?.focus()
}

const UnplacedError = createContext<Error | null>(null)

/** Shows the error of the surrounding form, unless its fields show it. */
export function FormError() {
  const error = useContext(UnplacedError)
  const end = useRef<HTMLSpanElement>(null)
  // In a long form, the error can be far from the field in which Enter was pressed.
  useEffect(() => {
    if (error) end.current?.previousElementSibling?.scrollIntoView({ block: 'nearest' })
  }, [error])
  return (
    <>
      <ErrorNotice error={error} />
      <span ref={end} hidden />
    </>
  )
}

interface DialogFormProps {
  /** The error of the last submission. It is shown until the next edit. */
  readonly error?: Error | null
  readonly onSubmit: () => void
  readonly children: ComponentChildren
}

/** A form that stacks its fields vertically. Ctrl+Enter submits it from a text area. */
export function DialogForm({ error: latest = null, onSubmit, children }: DialogFormProps) {
  const [names] = useState(() => new Set<string>())
  const [outdated, setOutdated] = useState<Error | null>(null)
  const error = latest === outdated ? null : latest
  const errors =
    error instanceof ApiError
      ? fieldErrorsOf(error.problem)
      : new Map(error instanceof FieldError ? [[error.field, error.message]] : [])
  const isPlaced = errors.size > 0 && [...errors.keys()].every((name) => names.has(name))
  return (
    <form
      class="stack"
      onInput={() => setOutdated(latest)}
      onSubmit={(event) => {
        event.preventDefault()
        onSubmit()
      }}
      onKeyDown={(event) => {
        if (event.key !== 'Enter' || !(event.ctrlKey || event.metaKey)) return
        event.preventDefault()
        event.currentTarget.requestSubmit()
      }}
    >
      <FormFields.Provider value={{ errors: isPlaced ? errors : new Map(), names }}>
        <UnplacedError.Provider value={isPlaced ? null : error}>{children}</UnplacedError.Provider>
      </FormFields.Provider>
    </form>
  )
}

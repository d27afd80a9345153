// A confirmation dialog for irreversible actions. It shows the impact and the equivalent request, and requires the user
// to type the name, so that a habitual click cannot delete anything.

import type { ComponentChildren } from 'preact'
import { useState } from 'preact/hooks'
import { useAsyncAction } from './action.ts'
import { CodeSnippet } from './code-line.tsx'
import { Dialog } from './dialog.tsx'
import { ErrorNotice } from './notice.tsx'

interface ConfirmDialogProps {
  readonly title: string
  /** The text that the user must type to confirm. */
  readonly name: string
  readonly button: string
  readonly curl: string
  readonly act: () => Promise<void>
  readonly onClose: () => void
  readonly children: ComponentChildren
}

export function ConfirmDialog({ title, name, button, curl, act, onClose, children }: ConfirmDialogProps) {
  const [typed, setTyped] = useState('')
  const { isBusy, error, run } = useAsyncAction(act)
  return (
    <Dialog title={title} onClose={onClose}>
      <form
        class="stack"
        onSubmit={(event) => {
          event.preventDefault()
          run()
        }}
      >
        {children}
        <label>
          <span>
            Type <code>{name}</code> to confirm
          </span>
          <input
            autocomplete="off"
            spellcheck={false}
            value={typed}
            onInput={({ currentTarget }) => setTyped(currentTarget.value)}
          />
        </label>
        <ErrorNotice error={error} />
        <button class="danger" disabled={typed !== name || isBusy}>
          {button}
        </button>
      </form>
      <CodeSnippet text={curl} label="Equivalent curl command" />
    </Dialog>
  )
}

// A confirmation dialog for irreversible actions. It shows the impact and the equivalent request, and requires the user
// to type the name, so that a habitual click cannot delete anything.

import type { ComponentChildren } from 'preact'
import { useState } from 'preact/hooks'
import { useIsDialogOpen } from './dialog.tsx'
import { FormDialog } from './form-dialog.tsx'
import { useDeletionEffects, EffectList } from './effects.tsx'
import { LoadingIndicator } from './notice.tsx'

interface ConfirmDialogProps {
  readonly title: string
  /** The text that the user must type to confirm. */
  readonly name: string
  readonly button: string
  readonly curl: string | null
  /** The paths that the action deletes. Their effects are shown before the user can confirm. */
  readonly deletes?: readonly string[]
  /** False while the dialog has yet to learn what the action applies to. */
  readonly isReady?: boolean
  /** Updates the amount that the dialog shows, and resolves to true if the user must confirm it again. */
  readonly recount?: () => Promise<boolean>
  readonly act: () => Promise<void>
  readonly onClose: () => void
  readonly children: ComponentChildren
}

export function ConfirmDialog({
  title,
  name,
  button,
  curl,
  deletes = [],
  isReady = true,
  recount,
  act,
  onClose,
  children,
}: ConfirmDialogProps) {
  const [typed, setTyped] = useState('')
  const { effects, recheck } = useDeletionEffects(deletes)
  const isPlanning = effects === null && deletes.length > 0
  const isOpen = useIsDialogOpen()
  const submit = async (): Promise<void> => {
    if (deletes.length === 0) return act()
    if ((await Promise.all([recheck(), recount?.()])).includes(true))
      throw new Error('The deletion now affects more than this dialog showed. Check it, and confirm again.')
    if (isOpen()) await act()
  }
  return (
    <FormDialog
      title={title}
      button={button}
      isDestructive
      canSubmit={typed.trim() === name.trim() && isReady && !isPlanning}
      curl={curl}
      onSubmit={submit}
      onClose={onClose}
    >
      {children}
      {isPlanning ? <LoadingIndicator /> : <EffectList effects={effects ?? []} />}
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
    </FormDialog>
  )
}

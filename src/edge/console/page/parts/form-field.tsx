// A labelled text input or drop-down list for dialog forms, with an explanation below it.

import type { ComponentChildren } from 'preact'
import { useId } from 'preact/hooks'

interface FormFieldProps {
  readonly label: string
  readonly hint?: ComponentChildren
  readonly value: string
  readonly onChange: (value: string) => void
  /** Maps each allowed value to its label. If set, the field is a drop-down list. */
  readonly choices?: Readonly<Record<string, string>> | undefined
  readonly isRequired?: boolean
  readonly isMultiline?: boolean
  readonly placeholder?: string
  readonly pattern?: string | undefined
}

/** The input pattern for names of topics, queues and webhooks. */
export const NAME_PATTERN = String.raw`(?!\.\.?$)[A-Za-z0-9._\-]{1,249}`
export const NAME_HINT = 'Use letters, digits, dots, dashes and underscores.'

export function FormField(props: FormFieldProps) {
  const { label, hint, value, onChange, choices, isRequired = false, isMultiline = false, placeholder, pattern } = props
  const id = useId()
  const shared = {
    id,
    value,
    required: isRequired,
    'aria-describedby': hint === undefined ? undefined : `${id}-hint`,
    onInput: ({ currentTarget }: { currentTarget: { value: string } }) => onChange(currentTarget.value),
  }
  const text = { ...shared, placeholder, autocomplete: 'off', spellcheck: false }
  return (
    <div class="field">
      <label for={id}>{label}</label>
      {choices !== undefined ? (
        <select {...shared}>
          {Object.entries(choices).map(([choice, title]) => (
            <option key={choice} value={choice}>
              {title}
            </option>
          ))}
        </select>
      ) : isMultiline ? (
        <textarea {...text} rows={2} />
      ) : (
        <input {...text} pattern={pattern} />
      )}
      {hint !== undefined && (
        <small id={`${id}-hint`} class="hint">
          {hint}
        </small>
      )}
    </div>
  )
}

/** Splits comma-separated input into its trimmed, non-empty items. */
export function splitCommaList(text: string): string[] {
  return text
    .split(',')
    .map((item) => item.trim())
    .filter(Boolean)
}

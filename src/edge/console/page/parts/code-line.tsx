// A code snippet with a copy button.

import { useRef, useState } from 'preact/hooks'
import { Icon } from './icon.tsx'

const COPIED_LABEL_MS = 1_500

export function CodeSnippet({ text, label }: { text: string; label: string }) {
  return (
    <div class="code-line">
      <pre tabIndex={0} aria-label={label}>
        <code>{text}</code>
      </pre>
      <CopyButton text={text} what={label} />
    </div>
  )
}

/**
 * A button that copies text to the clipboard. Browsers allow this only over HTTPS or from localhost. On other pages,
 * the button selects the text instead.
 */
export function CopyButton({ text, what }: { text: string; what: string }) {
  const [isCopied, setCopied] = useState(false)
  const button = useRef<HTMLButtonElement>(null)
  const copy = async (): Promise<void> => {
    try {
      await navigator.clipboard.writeText(text)
      setCopied(true)
      setTimeout(() => setCopied(false), COPIED_LABEL_MS)
    } catch {
      const element = button.current!.previousElementSibling
      if (element !== null) getSelection()?.selectAllChildren(element)
    }
  }
  return (
    <button type="button" class="quiet copy" ref={button} aria-label={`Copy: ${what}`} onClick={() => void copy()}>
      {isCopied ? 'Copied' : <Icon name="copy" />}
    </button>
  )
}

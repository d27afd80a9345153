// Shows a message of the broker, which marks commands and settings with backticks.

export function MessageText({ text }: { text: string }) {
  return text.split('`').map((part, at) => (at % 2 === 0 ? part : <code key={at}>{part}</code>))
}

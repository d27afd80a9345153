// Displays one statistic or status value below its label.

import type { ComponentChildren } from 'preact'

export function LabeledValue({ name, value }: { name: string; value: ComponentChildren }) {
  return (
    <div>
      <span>{name}</span>
      <strong>{value}</strong>
    </div>
  )
}

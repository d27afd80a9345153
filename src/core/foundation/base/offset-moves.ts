// Reads the offsets in an entry of the list of changes, for the CLI and the console.

interface ListedChange {
  readonly changes?: Readonly<Partial<Record<string, { readonly from?: unknown; readonly to?: unknown }>>>
}

/** Whether a change has moved a group's offset from before a record to beyond it. */
export function movesPastRecord({ changes }: ListedChange, topic: string, partition: number, offset: number): boolean {
  const { from, to } = changes?.[`${topic}/${partition}`] ?? {}
  return Number(from ?? 0) <= offset && offset < Number(to ?? 0)
}

// The record values that the soak test writes, as text or JSON. Each contains the record's id and padding derived from
// that id.

const PADDING_BYTES_MAX = 200

export interface SoakRecordId {
  producer: number
  counter: number
}

function paddingOf({ producer, counter }: SoakRecordId): string {
  return 'x'.repeat((producer * 31 + counter * 17) % PADDING_BYTES_MAX)
}

export function buildSoakTextValue(name: SoakRecordId): string {
  return `${name.producer}:${name.counter}:${paddingOf(name)}`
}

export function buildSoakJsonValue(name: SoakRecordId): { p: number; n: number; key: string; fill: string } {
  return { p: name.producer, n: name.counter, key: soakRecordKeyOf(name), fill: paddingOf(name) }
}

/** Returns the record's key. There are only 97 keys, so that each key has many records. */
export function soakRecordKeyOf({ counter }: SoakRecordId): string {
  return `key-${(counter * 7919) % 97}`
}

/** Parses the record id from a text or JSON value. Throws if the padding does not match the id. */
export function parseSoakRecordId(value: unknown): SoakRecordId {
  let name: SoakRecordId
  let filling: string
  if (typeof value === 'string') {
    const [producer, counter, rest] = value.split(':')
    name = { producer: Number(producer), counter: Number(counter) }
    filling = rest ?? ''
  } else {
    const { p, n, fill } = value as { p: number; n: number; fill: string }
    name = { producer: p, counter: n }
    filling = fill
  }
  if (filling !== paddingOf(name)) throw new Error(`a value differs from the produced value: ${JSON.stringify(value)}`)
  return name
}

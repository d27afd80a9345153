// The record values that the soak test writes, as text or JSON. Each contains the record's id and padding derived from
// that id.

const FILLING_BYTES_MAX = 200

export interface RecordName {
  producer: number
  counter: number
}

function fillingOf({ producer, counter }: RecordName): string {
  return 'x'.repeat((producer * 31 + counter * 17) % FILLING_BYTES_MAX)
}

export function textOf(name: RecordName): string {
  return `${name.producer}:${name.counter}:${fillingOf(name)}`
}

export function jsonOf(name: RecordName): { p: number; n: number; key: string; fill: string } {
  return { p: name.producer, n: name.counter, key: keyOf(name), fill: fillingOf(name) }
}

/** Returns the record's key. There are only 97 keys, so that each key has many records. */
export function keyOf({ counter }: RecordName): string {
  return `key-${(counter * 7919) % 97}`
}

/** Parses the record id from a text or JSON value. Throws if the padding does not match the id. */
export function nameIn(value: unknown): RecordName {
  let name: RecordName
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
  if (filling !== fillingOf(name)) throw new Error(`a value came back changed: ${JSON.stringify(value)}`)
  return name
}

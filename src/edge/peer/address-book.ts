// Persists the addresses of other brokers in the data directory. The cluster metadata contains these addresses too, but
// a restarted broker must contact the other brokers to get the current metadata. The file is only a hint, and losing it
// is harmless if `--join` is set.

import { readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { z } from 'zod'
import type { EventLogger } from '../../core/ports/index.ts'
import { isPeerAddress } from './trust/hello.ts'

/** The files that the address book creates in the data directory. */
export const ADDRESS_BOOK_FILES: readonly string[] = ['peers', 'peers.new']

const AddressBookSchema = z.record(z.string().regex(/^[1-9][0-9]{0,8}$/), z.string().max(512))

export class PeerAddressBook {
  readonly #path: string
  readonly #events: EventLogger
  readonly #addresses: Map<number, string>

  constructor(folder: string, events: EventLogger) {
    this.#path = join(folder, ADDRESS_BOOK_FILES[0])
    this.#events = events
    this.#addresses = readAddressBook(this.#path)
  }

  entries(): Iterable<[nodeId: number, address: string]> {
    return this.#addresses.entries()
  }

  addressOf(nodeId: number): string | null {
    return this.#addresses.get(nodeId) ?? null
  }

  /** Stores the address of a broker. Returns true if the address is new or has changed. */
  put(nodeId: number, address: string): boolean {
    if (this.#addresses.get(nodeId) === address) return false
    this.#addresses.set(nodeId, address)
    this.#save()
    return true
  }

  #save(): void {
    const temporaryPath = `${this.#path}.new`
    try {
      rmSync(temporaryPath, { force: true })
      const line = `${JSON.stringify(Object.fromEntries(this.#addresses))}\n`
      writeFileSync(temporaryPath, line, { flag: 'wx', mode: 0o600 })
      renameSync(temporaryPath, this.#path)
    } catch (error) {
      this.#events.warn('peers-not-kept', { error: String(error) })
    }
  }
}

function readAddressBook(path: string): Map<number, string> {
  try {
    const book = AddressBookSchema.parse(JSON.parse(readFileSync(path, 'utf8')))
    const good = Object.entries(book).filter(([, address]) => isPeerAddress(address))
    return new Map(good.map(([nodeId, address]) => [Number(nodeId), address]))
  } catch {
    return new Map()
  }
}

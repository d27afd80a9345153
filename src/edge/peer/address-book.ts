// Persists the addresses of other brokers in the data directory. The cluster metadata contains these addresses too, but
// a restarted broker must contact the other brokers to get the current metadata. The file is only a hint, and losing it
// is harmless if `--join` is set.

import { createHash } from 'node:crypto'
import { readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { z } from 'zod'
import type { EventLogger } from '../../core/foundation/ports/index.ts'
import { isPeerAddress } from './trust/hello.ts'

/** The digests of the broker's own address and seeds have their own file, because old versions dial every entry of `peers`. */
const SITE_SUFFIX = '.site'

/** The files that the address book creates in the data directory. */
export const ADDRESS_BOOK_FILES: readonly string[] = ['peers', 'peers.new', `peers${SITE_SUFFIX}`]

const AddressBookSchema = z.record(z.string().regex(/^[1-9][0-9]{0,8}$/), z.string().max(512))

export class PeerAddressBook {
  readonly #path: string
  readonly #events: EventLogger
  readonly #addresses: Map<number, string>
  #site: string | undefined

  constructor(folder: string, events: EventLogger) {
    this.#path = join(folder, ADDRESS_BOOK_FILES[0])
    this.#events = events
    this.#addresses = readAddressBook(this.#path)
    this.#site = readSite(this.#path + SITE_SUFFIX)
  }

  /**
   * Records the broker's own address and `--seeds`. If both have changed and the seeds name none of the stored
   * addresses, the whole cluster was moved or copied. The stored addresses may then belong to the original, so they are
   * discarded. Returns the discarded addresses.
   */
  recordSite(address: string, seeds: readonly string[]): string[] {
    const site = [address, seeds.toSorted().join()].map((text) => createHash('sha256').update(text).digest('hex'))
    const isSeed = (one: string): boolean => seeds.includes(new URL(one).origin)
    // Earlier versions did not record the site. Their seeds show a move if they name this broker and no known peer.
    const hasMoved = this.#site?.split(' ').every((part, i) => part !== site[i]) ?? isSeed(address)
    const stored = [...this.#addresses.values()]
    const discarded = hasMoved && seeds.length > 0 && !stored.some(isSeed) ? stored : []
    if (discarded.length > 0) this.#addresses.clear()
    const isChanged = this.#site !== site.join(' ')
    this.#site = site.join(' ')
    if (isChanged && stored.length > 0) this.#save()
    return discarded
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
    this.#write(this.#path, JSON.stringify(Object.fromEntries(this.#addresses)))
    if (this.#site !== undefined) this.#write(this.#path + SITE_SUFFIX, this.#site)
  }

  #write(path: string, line: string): void {
    const temporaryPath = `${this.#path}.new`
    try {
      rmSync(temporaryPath, { force: true })
      writeFileSync(temporaryPath, `${line}\n`, { flag: 'wx', mode: 0o600 })
      renameSync(temporaryPath, path)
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

function readSite(path: string): string | undefined {
  try {
    return /^[0-9a-f]{64} [0-9a-f]{64}$/m.exec(readFileSync(path, 'utf8'))?.[0]
  } catch {
    return undefined
  }
}

// Bounds how many connections of clients this process takes, so that descriptors are left for files and for the sockets of other brokers.
//
// Bun accepts every connection that comes, and while no descriptor is left its event loop wakes without end for those that it cannot
// accept. The bound is therefore below what the descriptors allow. A connection beyond it is accepted, its first request is answered 503
// `busy`, and it is closed; connections that were let in before go on. A connection that sends no request cannot be answered: while more
// connections are open than the bound allows, one that was silent at two looks is shut down. (Bun by itself gives a connection twelve
// seconds to send its first request head, and does not show it until then.)
//
// Bun does not tell when a connection opens or closes. Open ones are therefore counted by descriptors, and one that was let in is
// remembered by the address it comes from. Addresses whose connection has ended are forgotten once many are remembered.

import { readdirSync, statSync } from 'node:fs'
import { type AcceptedSockets, acceptedSockets, type OpenFiles } from '../host/index.ts'
import { Problem } from '../wire/index.ts'

interface Sender {
  requestIP(request: Request): { readonly address: string; readonly port: number } | null
}

/** Sockets of other brokers, and what the process opens beside its files. */
const RESERVED = 64
const CONNECTIONS_MIN = 8
/** Beyond the bound, for those who look why it is reached: a connection that begins with such a request. */
const MONITORING_MAX = 16
const MONITORING = new Set(['/healthz', '/readyz', '/metrics', '/v1/health'])
const KNOWN_MIN = 1_024
/** Time between two looks at the open connections, which is what a client has for its first request while there are too many. */
const LOOK_MS = 250
/** Descriptors that are asked about in one turn of the loop. */
const SLICE = 1_024
const DESCRIPTORS_ASKED_MAX = 1 << 20

export class Connections {
  readonly connectionsMax: number
  readonly #files: Pick<OpenFiles, 'descriptorCount'>
  readonly #descriptors: number
  /** Descriptors that are neither files nor connections. */
  #besides = 0
  /** The addresses from which connections were let in, by port. */
  readonly #known = new Map<number, string[]>()
  #knownCount = 0
  /** Ports that were used while addresses are being forgotten; null at other times. */
  #usedSince: Set<number> | null = null
  #port = 0
  /** Silent connections stay while no more than this many connections are open. */
  #silentMax: number
  /** Null where the platform has none, undefined until they are needed. */
  #sockets: AcceptedSockets | null | undefined
  #end: () => void = () => {}

  /** `descriptors`: how many the process may have. */
  constructor(descriptors: number, files: Pick<OpenFiles, 'limit' | 'descriptorCount'>) {
    this.connectionsMax = Math.max(descriptors - files.limit - RESERVED, CONNECTIONS_MIN)
    this.#silentMax = this.connectionsMax
    this.#descriptors = Math.min(descriptors, DESCRIPTORS_ASKED_MAX)
    this.#files = files
  }

  /** Called when `port` has just been opened, and no connection has come yet. */
  begin(port: number): void {
    this.#port = port
    this.#besides = openDescriptors() - this.#files.descriptorCount
    let isLooking = false
    let silent: ReadonlySet<number> = new Set()
    const look = async (): Promise<void> => {
      if (isLooking || (silent.size === 0 && this.count <= this.#silentMax)) return
      isLooking = true
      silent = await this.#closeSilent(silent)
      isLooking = false
    }
    const timer = setInterval(() => void look(), LOOK_MS)
    timer.unref()
    this.#end = () => clearInterval(timer)
  }

  /** The broker is stopping: connections that send no request are shut down whatever the number, so that none delays the stop. */
  drain(): void {
    this.#silentMax = -Infinity
  }

  end(): void {
    this.#end()
  }

  /** Open sockets, including those of other brokers. */
  get count(): number {
    return Math.max(0, openDescriptors() - this.#files.descriptorCount - this.#besides)
  }

  /** Null where the request came over a connection that was let in before, or is let in now. */
  refusalOf(request: Request, sender: Sender): Problem | null {
    const from = sender.requestIP(request)
    if (from === null || this.#isKnown(from.address, from.port)) return null
    const { connectionsMax, count } = this
    if (count > connectionsMax + MONITORING_MAX || (count > connectionsMax && !isMonitoring(request))) {
      const detail =
        `The broker has reached its limit of ${connectionsMax} connections, which is derived from its file ` +
        'descriptor limit. The request was not processed. Retry later.'
      return new Problem('busy', detail, { connectionsMax }, 'none', { connection: 'close' })
    }
    this.#letIn(from.address, from.port)
    return null
  }

  /** The connections of other brokers are let in whatever their number. */
  letInPeer(request: Request, sender: Sender): void {
    const from = sender.requestIP(request)
    if (from !== null && !this.#isKnown(from.address, from.port)) this.#letIn(from.address, from.port)
  }

  #isKnown(address: string, port: number): boolean {
    this.#usedSince?.add(port)
    return this.#known.get(port)?.includes(address) === true
  }

  #letIn(address: string, port: number): void {
    const addresses = this.#known.get(port)
    if (addresses === undefined) this.#known.set(port, [address])
    else addresses.push(address)
    this.#knownCount++
    const isMany = this.#knownCount >= Math.max(2 * this.connectionsMax, KNOWN_MIN)
    if (isMany && this.#usedSince === null) void this.#forget()
  }

  /**
   * Shuts down each connection that was silent at the look before and still is. Returns those that are silent for the first time.
   * Connections are told apart by port alone: where two clients use the same port, a silent one may be spared, and one that was let in
   * is never cut.
   */
  async #closeSilent(silentBefore: ReadonlySet<number>): Promise<ReadonlySet<number>> {
    const silent = new Set<number>()
    if (this.count <= this.#silentMax) return silent
    await this.#eachSocket((port, descriptor, sockets) => {
      if (this.#known.has(port)) return
      if (silentBefore.has(port)) sockets.shutDown(descriptor)
      else silent.add(port)
    })
    return silent
  }

  /** Forgets the ports that no open connection has. Where the platform does not say, forgets the half that was let in first. */
  async #forget(): Promise<void> {
    const used = new Set<number>()
    this.#usedSince = used
    const isOpen = new Set<number>()
    const ports = [...this.#known.keys()]
    const areSeen = await this.#eachSocket((port) => isOpen.add(port))
    for (const port of areSeen ? ports : ports.slice(0, ports.length / 2)) {
      if (isOpen.has(port) || used.has(port)) continue
      this.#knownCount -= this.#known.get(port)?.length ?? 0
      this.#known.delete(port)
    }
    this.#usedSince = null
  }

  /** Visits the accepted connections, a slice of the descriptors in each turn of the loop. False where the platform does not show them. */
  async #eachSocket(visit: (port: number, descriptor: number, sockets: AcceptedSockets) => void): Promise<boolean> {
    if (this.#sockets === undefined) this.#sockets = acceptedSockets(this.#port)
    const sockets = this.#sockets
    if (sockets === null) return false
    for (let descriptor = 0; descriptor < this.#descriptors; descriptor++) {
      if (descriptor % SLICE === SLICE - 1) await new Promise((resolve) => setImmediate(resolve))
      const port = sockets.peerPortOf(descriptor)
      if (port !== 0) visit(port, descriptor, sockets)
    }
    return true
  }
}

/** What a client says of its host may be no part of an address. */
function isMonitoring({ url }: Request): boolean {
  return MONITORING.has(URL.parse(url)?.pathname ?? '')
}

/** Linux gives the folder of descriptors their number as its size, from 6.2 on; elsewhere they are listed. 0 where neither is possible. */
function openDescriptors(): number {
  try {
    return statSync('/proc/self/fd').size || readdirSync('/proc/self/fd').length
  } catch {
    return process.platform === 'win32' ? 0 : readdirSync('/dev/fd').length
  }
}

// Gives a compiled broker the disk, clock and network of a production host. A preloaded library changes the disk and
// the clock, and a proxy delays the traffic. Tests that use it require `C compiler`.

import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { DelayingProxy } from './delaying-proxy.ts'

export interface HostConditions {
  /** The delay added to each sync. */
  readonly syncMs?: number
  /** The delay added to each file read, even from the page cache. */
  readonly readMs?: number
  /** If `readMs` is 0, the delay added to each file read outside the main thread. */
  readonly coldReadMs?: number
  /** While true, no sync returns. */
  readonly isDiskHung?: boolean
  /** The free space that the volume reports, or null for the real value. At 0, appending to a file fails. */
  readonly freeBytes?: number | null
  /** The time added to the wall clock. */
  readonly clockOffsetMs?: number
  /** The round-trip time of the connections that other brokers open to this one. */
  readonly peerRoundTripMs?: number
  readonly clientRoundTripMs?: number
}

export const PROFILES = {
  /** Network volumes, brokers in different zones, and a client in another region. */
  cloud: { syncMs: 5, peerRoundTripMs: 2, clientRoundTripMs: 80 },
} as const satisfies Record<string, HostConditions>

/** The source address of the connections that brokers open. */
const PEER_ADDRESS = '127.0.0.2'

/** The host of one broker. It keeps its conditions and its address when the broker restarts. */
export class BrokerHost {
  /** The proxy that the broker advertises. Null unless the initial conditions have a round-trip time, which may be 0. */
  readonly proxy: DelayingProxy | null = null
  readonly #folder = mkdtempSync(join(tmpdir(), 'naru-host-'))
  readonly environment = {
    LD_PRELOAD: join(this.#folder, 'broker-host.so'),
    HOST_CONDITIONS_FILE: join(this.#folder, 'conditions'),
  }
  /** Interception slows every read and write, so it is on only if the initial conditions need it. */
  readonly #interceptsFileCalls: boolean
  #conditions: HostConditions = {}

  constructor(conditions: HostConditions = {}) {
    this.#interceptsFileCalls = affectsFileCalls(conditions)
    compileLibrary(this.environment.LD_PRELOAD, this.#interceptsFileCalls)
    writeFileSync(this.environment.HOST_CONDITIONS_FILE, '')
    if (hasRoundTrip(conditions)) {
      this.proxy = new DelayingProxy(
        (source) => this.#conditions[source === PEER_ADDRESS ? 'peerRoundTripMs' : 'clientRoundTripMs'] ?? 0,
      )
    }
    this.set(conditions)
  }

  /** Changes the given conditions immediately, and keeps the others. */
  set(changes: HostConditions): void {
    if (this.proxy === null && hasRoundTrip(changes))
      throw new Error('this host has no proxy: give it a round-trip time, even 0, when you create it')
    if (!this.#interceptsFileCalls && affectsFileCalls(changes))
      throw new Error('this host does not intercept reads and writes: create it with readMs: 0 or freeBytes: null')
    this.#conditions = { ...this.#conditions, ...changes }
    const {
      syncMs = 0,
      readMs = 0,
      isDiskHung = false,
      freeBytes,
      clockOffsetMs = 0,
      coldReadMs = 0,
    } = this.#conditions
    const fields = Float64Array.of(syncMs, readMs, Number(isDiskHung), freeBytes ?? -1, clockOffsetMs, coldReadMs)
    // The broker has mapped the file, so it must not be truncated.
    writeFileSync(this.environment.HOST_CONDITIONS_FILE, fields, { flag: 'r+' })
  }

  end(): void {
    this.proxy?.stop()
    rmSync(this.#folder, { recursive: true, force: true })
  }
}

function hasRoundTrip({ peerRoundTripMs, clientRoundTripMs }: HostConditions): boolean {
  return peerRoundTripMs !== undefined || clientRoundTripMs !== undefined
}

function affectsFileCalls({ readMs, coldReadMs, freeBytes }: HostConditions): boolean {
  return readMs !== undefined || coldReadMs !== undefined || freeBytes !== undefined
}

function compileLibrary(path: string, interceptsFileCalls: boolean): void {
  const source = join(import.meta.dir, 'broker-host.c')
  const macros = [`-DPEER_ADDRESS="${PEER_ADDRESS}"`, `-DINTERCEPTS_FILE_CALLS=${Number(interceptsFileCalls)}`]
  const command = ['cc', '-std=gnu23', '-shared', '-fPIC', '-pthread', ...macros, source, '-o', path]
  const { success, stderr } = Bun.spawnSync(command)
  if (!success) throw new Error(`could not compile ${source}:\n${stderr.toString()}`)
}

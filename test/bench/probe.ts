// Reads the figures that growth/loop-preload.ts collects inside a broker.

import { join } from 'node:path'

export class BrokerProbe {
  /** The environment variables with which the broker must start. */
  readonly environment: Readonly<Record<string, string>>
  readonly #socket: string

  /** A hold can be overstated by `intervalMs`. A shorter interval adds CPU time. */
  constructor(folder: string, intervalMs = 4) {
    this.#socket = join(folder, 'probe.sock')
    this.environment = {
      PROBE_SOCKET: this.#socket,
      PROBE_INTERVAL_MS: `${intervalMs}`,
      BUN_OPTIONS: `--preload ${join(import.meta.dir, 'growth/loop-preload.ts')}`,
    }
  }

  /** Returns the CPU time of the event loop since the previous call, and that of its longest step. */
  takeCost(): Promise<{ cpuMs: number; holdMs: number }> {
    return this.#get('cost')
  }

  /** Returns the size of the heap after a full garbage collection. */
  readHeapBytes(): Promise<number> {
    return this.#get('heap')
  }

  async #get<Result>(path: string): Promise<Result> {
    return (await fetch(`http://localhost/${path}`, { unix: this.#socket })).json() as Promise<Result>
  }
}

// Waits for many keys of an indexed topic over few connections. Each group of keys shares a subscription to their state.
// The filter of a subscription is fixed, so a group subscribes again when it gains a key. The waits of a group have
// the same API key.

import { limits } from '../core/foundation/base/index.ts'
import { sleep } from './backoff.ts'
import { Consumer } from './consumer.ts'
import type { ConsumerOptions } from './consumer/options.ts'
import type { StopSignal } from './stop.ts'

/** How long a group collects further keys before it subscribes. */
const SUBSCRIBE_DELAY_MS = 20
/** Without WebSockets, the keys are in a URL, which common proxies limit to 8 KiB. */
const QUERY_CHARS_MAX = 6_000

type WatchOptions = Pick<ConsumerOptions, 'brokers' | 'followLeader' | 'topics' | 'onWarning'>

interface Wait {
  readonly key: string
  readonly queryChars: number
  readonly resolve: (entry: { value: unknown } | null) => void
  readonly reject: (error: unknown) => void
}

export class KeyWatcher {
  readonly #options: WatchOptions
  readonly #groups = new Set<WaitGroup>()

  constructor(options: WatchOptions) {
    this.#options = options
  }

  /** Resolves to the value of a key once it exists, or to null when `stopping` aborts. */
  wait(key: string, apiKey: string | null, stopping: StopSignal): Promise<{ value: unknown } | null> {
    const queryChars = new URLSearchParams({ key }).toString().length
    const group =
      [...this.#groups].find((one) => one.apiKey === apiKey && one.hasRoom(queryChars)) ??
      new WaitGroup(this.#options, apiKey)
    this.#groups.add(group)
    let wait: Wait
    const stop = (): void => wait.resolve(null)
    return new Promise<{ value: unknown } | null>((resolve, reject) => {
      group.add((wait = { key, queryChars, resolve, reject }))
      stopping.addEventListener('abort', stop)
      if (stopping.aborted) stop()
    }).finally(() => {
      stopping.removeEventListener('abort', stop)
      group.remove(wait)
      if (group.isEmpty) this.#groups.delete(group)
    })
  }
}

class WaitGroup {
  readonly apiKey: string | null
  readonly #options: WatchOptions
  readonly #waits = new Set<Wait>()
  readonly #emptied = new AbortController()
  #queryChars = 0
  #consumer: Consumer | null = null
  /** A subscription is replaced only after it has read the state, or a stream of new waits would starve the others. */
  #hasState = false
  #hasNewWaits = false

  constructor(options: WatchOptions, apiKey: string | null) {
    this.apiKey = apiKey
    this.#options = options
    void this.#run()
  }

  get isEmpty(): boolean {
    return this.#waits.size === 0
  }

  hasRoom(queryChars: number): boolean {
    return this.#waits.size < limits.FILTER_KEYS_MAX && this.#queryChars + queryChars <= QUERY_CHARS_MAX
  }

  add(wait: Wait): void {
    this.#waits.add(wait)
    this.#queryChars += wait.queryChars
    this.#hasNewWaits = true
    if (this.#hasState) this.#unsubscribe()
  }

  remove(wait: Wait): void {
    this.#waits.delete(wait)
    this.#queryChars -= wait.queryChars
    if (!this.isEmpty) return
    this.#emptied.abort()
    this.#unsubscribe()
  }

  #unsubscribe(): void {
    void this.#consumer?.close()
    this.#consumer = null
  }

  async #run(): Promise<void> {
    for (;;) {
      await sleep(SUBSCRIBE_DELAY_MS, this.#emptied.signal)
      if (this.isEmpty) return
      const waits = [...this.#waits]
      await this.#subscribe(waits).catch((error: unknown) => waits.forEach(({ reject }) => reject(error)))
    }
  }

  async #subscribe(waits: readonly Wait[]): Promise<void> {
    this.#hasState = this.#hasNewWaits = false
    this.#consumer = new Consumer({
      ...this.#options,
      key: this.apiKey ?? undefined,
      from: 'state',
      recordKeys: [...new Set(waits.map(({ key }) => key))],
      onReset: () => this.#unsubscribe(),
      onStateComplete: () => {
        this.#hasState = true
        if (this.#hasNewWaits) this.#unsubscribe()
      },
    })
    for await (const { key, value, tombstone } of this.#consumer)
      for (const wait of waits) if (wait.key === key && tombstone !== true) wait.resolve({ value })
  }
}

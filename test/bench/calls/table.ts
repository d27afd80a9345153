// The calls that scenarios/calls.ts measures, and the interface through which each client makes them.

/** What must exist under the ids of a call. */
export type Subject =
  'nothing' | 'waiting' | 'completed' | 'dead' | 'schedules' | 'worker' | 'concurrent worker' | 'key'

export interface Call {
  readonly needs: Subject
  /** Set if the call changes its subject, so that each call needs a new id. */
  readonly usesUp?: true
  /** Set if one call takes so long that many callers are pointless. */
  readonly runsAlone?: true
}

export const JOB_CALLS = {
  add: { needs: 'nothing' },
  'add with an id': { needs: 'nothing', usesUp: true },
  'addMany of 100': { needs: 'nothing' },
  'addBatch of 10': { needs: 'nothing', usesUp: true },
  get: { needs: 'waiting' },
  'list of 10': { needs: 'waiting' },
  counts: { needs: 'waiting' },
  cancel: { needs: 'waiting', usesUp: true },
  'result of a completed job': { needs: 'completed' },
  retry: { needs: 'dead', usesUp: true },
  'pause and resume': { needs: 'nothing' },
  'schedule and unschedule': { needs: 'nothing', usesUp: true },
  schedules: { needs: 'schedules' },
  purge: { needs: 'nothing' },
  'add and result': { needs: 'worker' },
  'add and result, 64 jobs at a time': { needs: 'concurrent worker' },
  // Its rate limit would affect the workers of the rows above.
  configure: { needs: 'nothing' },
  // A purge keeps delayed jobs, so this call comes last.
  'add with a delay': { needs: 'nothing' },
} as const satisfies Record<string, Call>

export const KEY_CALLS = {
  'KeyStore.get': { needs: 'key' },
  'KeyStore.list of 10,000': { needs: 'key', runsAlone: true },
  'KeyStore.put': { needs: 'key' },
  'KeyStore.append': { needs: 'key' },
  'KeyStore.delete': { needs: 'nothing', usesUp: true },
} as const satisfies Record<string, Call>

export type CallName = keyof typeof JOB_CALLS | keyof typeof KEY_CALLS
export type Calls = { readonly [Name in CallName]?: (id: string) => Promise<unknown> }

export const VALUE = { text: 'x'.repeat(100 - '{"text":""}'.length) }
export const DELAY_MS = 3_600_000
export const YEARLY = '0 0 1 1 *'
export const SCHEDULE_NAMES = Array.from({ length: 10 }, (_, i) => `yearly-${i}`)
/** The options of each kind of worker, which are the same in every client. */
export const WORKER_OPTIONS = { worker: {}, 'concurrent worker': { concurrency: 64 } }

let rateChanges = 0
/** Returns a rate limit that differs from the last one. */
export const nextRatePerS = (): number => 1_000_000 - (rateChanges++ % 1_000)

/** One way of making calls. */
export interface Client {
  readonly title: string
  readonly names: readonly string[]
  /** Set if each call starts a process, which makes many callers pointless. */
  readonly runsAlone?: true
  /** Makes one call for each id, with `callers` calls in flight. */
  run(name: CallName, ids: readonly string[], callers: number): Promise<void>
}

/** A queue and a key store on one system. */
export interface Fixture {
  /** The system's JavaScript client comes first. */
  readonly clients: readonly Client[]
  prepare(subject: Subject, ids: readonly string[]): Promise<void>
  /** Stops the worker, and drops the unfinished jobs. */
  reset(): Promise<void>
}

export async function forEachId(
  ids: readonly string[],
  callers: number,
  call: (id: string) => Promise<unknown>,
): Promise<void> {
  let next = 0
  const repeat = async (): Promise<void> => {
    while (next < ids.length) await call(ids[next++])
  }
  await Promise.all(Array.from({ length: callers }, repeat))
}

export function clientOf(title: string, calls: Calls): Client {
  return { title, names: Object.keys(calls), run: (name, ids, callers) => forEachId(ids, callers, calls[name]!) }
}

/** Returns a callback, and a promise that resolves when it has been called `count` times. */
export function countDown(count: number): { tick: () => void; done: Promise<void> } {
  const { promise, resolve } = Promise.withResolvers<void>()
  return {
    tick: () => {
      if (--count === 0) resolve()
    },
    done: promise,
  }
}

// Polls the API resources that are currently displayed. Polling pauses in hidden tabs and backs off after errors. Views
// of the same resource share one poll, and an unchanged response causes no render. Recent responses are cached, so that
// a revisited view appears immediately.

import { useEffect, useState } from 'preact/hooks'
import { askText } from './ask.ts'
import { keysGiven } from './key.ts'

export interface Asked<Answer> {
  /** The latest successful response, or null before the first one. It is kept if later requests fail. */
  readonly answer: Answer | null
  /** The error of the latest request, or null if it succeeded. */
  readonly problem: Error | null
  /** Polls immediately, for example after the user has made a change. */
  readonly reload: () => void
}

type Read<Answer> = (text: string) => Answer
/** Receives the response text when it changes, or the error when a request fails. */
type Listener = (text: string | null, problem: Error | null) => void

const EVERY_MS = 5_000
const EVERY_MS_MAX = 60_000
/**
 * Poll interval for lists that are not sorted by name. The broker must scan every entry to sort them, and it samples
 * rates only every ten seconds.
 */
export const SORTED_EVERY_MS = 15_000
const KEPT_MAX = 50

/**
 * Polls the relative path `to`, or nothing if it is null. `read` parses responses that contain records and must be the
 * same function on every render.
 */
export function useAnswer<Answer>(
  to: string | null,
  everyMs = EVERY_MS,
  read: Read<Answer> = JSON.parse,
): Asked<Answer> {
  const [state, setState] = useState<State<Answer>>(() => stateOf(to, read))
  useEffect(() => {
    if (to === null) return
    const listener: Listener = (text, problem) =>
      setState((before) => {
        const answer = text === null ? (before.to === to ? before : stateOf(to, read)).answer : read(text)
        return { to, answer, problem }
      })
    const poll = polls.get(to) ?? new Poll(to)
    return poll.listen(listener, everyMs)
  }, [to, everyMs])
  const { answer, problem } = state.to === to ? state : stateOf(to, read)
  return { answer, problem, reload: () => to !== null && polls.get(to)?.now() }
}

type State<Answer> = Omit<Asked<Answer>, 'reload'> & { readonly to: string | null }

function stateOf<Answer>(to: string | null, read: Read<Answer>): State<Answer> {
  const text = to === null ? undefined : kept.get(to)
  return { to, answer: text === undefined ? null : read(text), problem: null }
}

/** Cached response texts by path, least recently fetched first. */
const kept = new Map<string, string>()

function keep(to: string, text: string): void {
  kept.delete(to)
  kept.set(to, text)
  if (kept.size > KEPT_MAX) kept.delete(kept.keys().next().value!)
}

/** The active polls by path. */
const polls = new Map<string, Poll>()

class Poll {
  readonly #to: string
  /** Maps each listener to its requested poll interval in milliseconds. */
  readonly #listeners = new Map<Listener, number>()
  #failures = 0
  #timer = 0
  #turn = 0

  constructor(to: string) {
    this.#to = to
    polls.set(to, this)
    this.now()
  }

  /** Adds a listener and returns a function that removes it. The poll stops when its last listener is removed. */
  listen(listener: Listener, everyMs: number): () => void {
    this.#listeners.set(listener, everyMs)
    return () => {
      this.#listeners.delete(listener)
      if (this.#listeners.size > 0) return
      clearTimeout(this.#timer)
      polls.delete(this.#to)
    }
  }

  now(): void {
    clearTimeout(this.#timer)
    void this.#ask()
  }

  async #ask(): Promise<void> {
    const turn = ++this.#turn
    const [text, problem] = await askText(this.#to).then(
      (answered) => [answered, null] as const,
      (error: Error) => [null, error] as const,
    )
    // Discard the response if the poll has stopped or a newer request has started.
    if (polls.get(this.#to) !== this || turn !== this.#turn) return
    const isNews = problem !== null || this.#failures > 0 || text !== kept.get(this.#to)
    if (text !== null) keep(this.#to, text)
    this.#failures = problem === null ? 0 : this.#failures + 1
    if (isNews) for (const listener of this.#listeners.keys()) listener(text, problem)
    if (document.visibilityState !== 'visible') return
    const everyMs = Math.min(...this.#listeners.values()) * 2 ** this.#failures
    this.#timer = window.setTimeout(() => this.now(), Math.min(everyMs, EVERY_MS_MAX))
  }
}

function askAll(): void {
  for (const poll of polls.values()) poll.now()
}

// Poll again after a key change, because the new key may allow requests that were rejected.
keysGiven.subscribe(askAll)
document.addEventListener('visibilitychange', () => {
  if (document.visibilityState === 'visible') askAll()
})

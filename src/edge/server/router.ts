// Maps a method and path to a route. It uses only Hono's router, because the overhead of a Hono `app` exceeds the cost
// of an append. Path segments are decoded once and validated here. They are never used as file system paths.

import { RegExpRouter } from 'hono/router/reg-exp-router'
import { Problem } from '../wire/index.ts'
import type { Address, Method } from '../http/index.ts'
import type { Found, Route } from './route.ts'

const METHODS: readonly Method[] = ['GET', 'HEAD', 'POST', 'PUT', 'PATCH', 'DELETE']
const INTEGER = /^(?:0|[1-9][0-9]{0,15})$/
/**
 * Maximum number of cached paths per method. Clients repeat the same few paths, and the cache is cleared when it is
 * full.
 */
const KNOWN_MAX = 1_024
const KNOWN_LENGTH_MAX = 512
const NOWHERE: Address = {
  topic: '',
  partition: null,
  offset: 0,
  group: '',
  member: '',
  queue: '',
  receipt: '',
  transaction: '',
  scheduled: '',
  schedule: '',
  broker: 0,
  key: '',
}

export class Router {
  readonly #router = new RegExpRouter<Route>()
  /** Cache of recent matches by method and path. Paths that match no route are not cached. */
  readonly #known = new Map<string, Map<string, Found>>(METHODS.map((method) => [method, new Map()]))

  constructor(routes: Iterable<Route>) {
    for (const route of routes) this.#router.add(route.method, route.path.replaceAll(/\{(\w+)\}/g, ':$1'), route)
  }

  /** Returns the matching route, or null if there is none. HEAD matches only routes that declare it. */
  find(method: string, path: string): Found | null {
    const known = this.#known.get(method)
    return known?.get(path) ?? this.#match(method, path, known)
  }

  #match(method: string, path: string, known: Map<string, Found> | undefined): Found | null {
    const [handlers, segments] = this.#router.match(method, path)
    const handler = handlers[0]
    if (handler === undefined) return null
    const [route, indices] = handler
    const address = addressOf(indices as Readonly<Record<string, number>>, segments as readonly string[])
    const found = { route, address }
    if (known === undefined || address instanceof Problem || path.length > KNOWN_LENGTH_MAX) return found
    if (known.size >= KNOWN_MAX) known.clear()
    known.set(path, found)
    return found
  }

  methodsAt(path: string): Method[] {
    return METHODS.filter((method) => this.find(method, path) !== null)
  }
}

/**
 * Returns the index at which the path starts in `url`. The scheme and host are absent if the client sent no usable Host
 * header.
 */
export function pathStart(url: string): number {
  return url.startsWith('/') ? 0 : url.indexOf('/', 8)
}

/** Parses the path parameters. `indices` maps each parameter name to its index in `segments`. */
function addressOf(indices: Readonly<Record<string, number>>, segments: readonly string[]): Address | Problem {
  let address: { -readonly [Name in keyof Address]: Address[Name] } | null = null
  for (const name in indices) {
    const text = decoded(segments[indices[name]])
    if (text === null) return new Problem('malformed', 'The request path has invalid percent-encoding')
    address ??= { ...NOWHERE }
    switch (name) {
      case 'topic':
      case 'group':
      case 'member':
      case 'queue':
      case 'receipt':
      case 'transaction':
      case 'scheduled':
      case 'schedule':
      case 'key':
        address[name] = text
        break
      case 'partition':
      case 'offset':
      case 'broker': {
        const number = INTEGER.test(text) ? Number(text) : -1
        const min = name === 'broker' ? 1 : 0
        if (number < min || !Number.isSafeInteger(number)) return notANumber(name, min, text)
        address[name] = number
      }
    }
  }
  return address ?? NOWHERE
}

function notANumber(name: string, min: number, text: string): Problem {
  return new Problem('invalid', `The ${name} in the path must be an integer of at least ${min}`, {
    [name]: text.slice(0, 64),
  })
}

function decoded(segment: string): string | null {
  if (!segment.includes('%')) return segment
  try {
    return decodeURIComponent(segment)
  } catch {
    return null
  }
}

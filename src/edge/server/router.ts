// Maps a method and path to a route. It uses only Hono's router, because the overhead of a Hono `app` exceeds the cost
// of an append. Path segments are decoded once and validated here. They are never used as file system paths.

import { RegExpRouter } from 'hono/router/reg-exp-router'
import { Problem } from '../wire/index.ts'
import type { RouteParams, HttpMethod } from '../http/index.ts'
import type { RouteMatch, Route } from './route.ts'
import { expandQueuePath } from './short-queue-path.ts'

const METHODS: readonly HttpMethod[] = ['GET', 'HEAD', 'POST', 'PUT', 'PATCH', 'DELETE']
const INTEGER = /^(?:0|[1-9][0-9]{0,15})$/
/**
 * Maximum number of cached paths per method. Clients repeat the same few paths, and the cache is cleared when it is
 * full.
 */
const CACHED_PATHS_MAX = 1_024
const CACHED_PATH_LENGTH_MAX = 512
export const EMPTY_ADDRESS: RouteParams = {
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
  recordKey: '',
  webhook: '',
}

type KeyRouteMatch = RouteMatch & { readonly address: RouteParams }

export class Router {
  readonly #router = new RegExpRouter<Route>()
  /** Cache of recent matches by method and path. Paths that match no route are not cached. */
  readonly #cache = new Map<string, Map<string, RouteMatch>>(METHODS.map((method) => [method, new Map()]))
  /** The paths of keys rarely repeat, so they are cached without their last segment. */
  readonly #keyCache = new Map<string, Map<string, KeyRouteMatch>>(METHODS.map((method) => [method, new Map()]))

  constructor(routes: Iterable<Route>) {
    for (const route of routes) this.#router.add(route.method, route.path.replaceAll(/\{(\w+)\}/g, ':$1'), route)
  }

  /** Returns the matching route, or null if there is none. HEAD also matches GET routes with `servesHead`. */
  find(method: string, path: string): RouteMatch | null {
    return this.#cache.get(method)?.get(path) ?? this.#findKeyRoute(method, path) ?? this.#match(method, path)
  }

  #findKeyRoute(method: string, path: string): RouteMatch | undefined {
    const keyStart = path.lastIndexOf('/') + 1
    const found = keyStart === path.length ? undefined : this.#keyCache.get(method)?.get(path.slice(0, keyStart))
    return found && { route: found.route, address: { ...found.address, recordKey: path.slice(keyStart) } }
  }

  #match(method: string, path: string): RouteMatch | null {
    const [handlers, segments] = this.#router.match(method, path)
    const handler = handlers[0]
    if (handler === undefined) {
      const ofGet = method === 'HEAD' ? this.find('GET', path) : null
      return ofGet?.route.servesHead === true ? ofGet : null
    }
    const [route, indices] = handler
    const address = parsePathParams(indices as Readonly<Record<string, number>>, segments as readonly string[])
    if (address instanceof Problem || path.length > CACHED_PATH_LENGTH_MAX) return { route, address }
    const found = { route, address }
    if (address.recordKey === '') remember(this.#cache.get(method), path, found)
    else if (route.path.endsWith('{recordKey}'))
      remember(this.#keyCache.get(method), path.slice(0, -address.recordKey.length), found)
    return found
  }

  methodsAt(path: string): HttpMethod[] {
    return METHODS.filter((method) => this.find(method, expandQueuePath(method, path)) !== null)
  }
}

function remember<Match>(cache: Map<string, Match> | undefined, path: string, found: Match): void {
  if (cache?.size === CACHED_PATHS_MAX) cache.clear()
  cache?.set(path, found)
}

/**
 * Returns the index at which the path starts in `url`. The scheme and host are absent if the client sent no usable Host
 * header.
 */
export function urlPathStartIndex(url: string): number {
  return url.startsWith('/') ? 0 : url.indexOf('/', 8)
}

/** Parses the path parameters. `indices` maps each parameter name to its index in `segments`. */
function parsePathParams(
  indices: Readonly<Record<string, number>>,
  segments: readonly string[],
): RouteParams | Problem {
  let address: { -readonly [Name in keyof RouteParams]: RouteParams[Name] } | null = null
  for (const name in indices) {
    const text = name === 'recordKey' ? segments[indices[name]] : decodeSegment(segments[indices[name]])
    if (text === null) return new Problem('malformed', 'The request path has invalid percent-encoding')
    address ??= { ...EMPTY_ADDRESS }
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
      case 'recordKey':
      case 'webhook':
        address[name] = text
        break
      case 'partition':
      case 'offset':
      case 'broker': {
        const number = INTEGER.test(text) ? Number(text) : -1
        const min = name === 'broker' ? 1 : 0
        if (number < min || !Number.isSafeInteger(number)) return invalidIntegerProblem(name, min, text)
        address[name] = number
      }
    }
  }
  // A queue with one name belongs to the topic of that name.
  if (address?.topic === '') address.topic = address.queue
  return address ?? EMPTY_ADDRESS
}

function invalidIntegerProblem(name: string, min: number, text: string): Problem {
  return new Problem('invalid', `The ${name} in the path must be an integer of at least ${min}`, {
    [name]: text.slice(0, 64),
  })
}

function decodeSegment(segment: string): string | null {
  if (!segment.includes('%')) return segment
  try {
    return decodeURIComponent(segment)
  } catch {
    return null
  }
}

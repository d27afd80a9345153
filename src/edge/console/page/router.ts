// The console's router. The current route is stored in the URL fragment, such as
// `#/topics/orders?from=earliest&tags=vip`, so every view can be bookmarked and shared under any path prefix.

import { computed, signal } from '@preact/signals'

export interface ConsoleRoute {
  /** The decoded path segments, which name the screen and its resource. */
  readonly names: readonly string[]
  readonly query: URLSearchParams
}

const hash = signal(location.hash)
// `hashchange` arrives in a later task, which input can overtake, so that its handler would change the previous view.
// `popstate` arrives at once.
for (const event of ['popstate', 'hashchange']) addEventListener(event, () => (hash.value = location.hash))

export const currentRoute = computed((): ConsoleRoute => {
  const [names, query] = hash.value.replace(/^#\/?/, '').split('?')
  return { names: names.split('/').filter(Boolean).map(decodeSegment), query: new URLSearchParams(query) }
})

type Query = Readonly<Record<string, string | number | null | undefined>>

/** Builds the link to a view, omitting query parameters that are null or empty. */
export function buildRouteLink(names: readonly (string | number)[], query: Query = {}): string {
  const params = new URLSearchParams(
    Object.entries(query).flatMap(([name, value]) =>
      value === null || value === undefined || value === '' ? [] : [[name, String(value)]],
    ),
  )
  const suffix = params.size === 0 ? '' : `?${params}`
  return `#/${names.map(encodeURIComponent).join('/')}${suffix}`
}

/** Builds a link to the current view with the given query parameters changed. */
export function linkWithQuery(query: Query): string {
  const { names, query: now } = currentRoute.value
  return buildRouteLink(names, { ...Object.fromEntries(now), ...query })
}

export function navigateTo(link: string): void {
  location.hash = link
}

/** Updates the current view's query parameters without adding a history entry, for example while the user types. */
export function replaceRouteQuery(query: Query): void {
  replaceRoute(linkWithQuery(query))
}

/** Shows another view in place of the current history entry. */
export function replaceRoute(link: string): void {
  history.replaceState(null, '', link)
  hash.value = location.hash
}

function decodeSegment(text: string): string {
  try {
    return decodeURIComponent(text)
  } catch {
    return text
  }
}
